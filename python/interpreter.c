// Entry points of the plain interpreter, and its standard library. `build-interpreter` links this file with CPython.
//
// The library is a ZIP archive in the program's memory. `zipimport` looks for an archive with `stat`, and reads it with
// `io.open_code`, so these two functions pretend that the archive is a file.

#include <Python.h>
#include <sys/stat.h>

#define HOME "/usr/local"
#define LIBRARY HOME "/lib/python" Py_STRINGIFY(PY_MAJOR_VERSION) Py_STRINGIFY(PY_MINOR_VERSION) ".zip"

// The archive has the layout of a `bytes` object, so that `io.BytesIO` reads it without a copy.
static struct {
    PyVarObject head;
    Py_hash_t hash;
    unsigned char content[LIBRARY_BYTES + 1];
} library = {
    {PyObject_HEAD_INIT(&PyBytes_Type) LIBRARY_BYTES},
    -1,
    {
#embed "library.zip"
    },
};
static_assert(offsetof(typeof(library), content) == offsetof(PyBytesObject, ob_sval));

// The linker's option `--wrap=stat` defines these names.
int __real_stat(const char *path, struct stat *status);

int __wrap_stat(const char *path, struct stat *status) {
    if (strcmp(path, LIBRARY) != 0) {
        return __real_stat(path, status);
    }
    *status = (struct stat){.st_mode = S_IFREG | 0444, .st_nlink = 1, .st_size = LIBRARY_BYTES};
    return 0;
}

static PyObject *open_code(PyObject *path, void *unused) {
    PyObject *io = PyImport_ImportModule("_io");
    if (!io) {
        return NULL;
    }
    PyObject *file = PyUnicode_EqualToUTF8(path, LIBRARY) ? PyObject_CallMethod(io, "BytesIO", "O", &library)
                                                          : PyObject_CallMethod(io, "open", "Os", path, "rb");
    Py_DECREF(io);
    return file;
}

static void check(PyStatus status) {
    if (PyStatus_Exception(status)) {
        Py_ExitStatusException(status);
    }
}

static void start(int argc, char **argv) {
    PyFile_SetOpenCodeHook(open_code, NULL);
    PyConfig config;
    PyConfig_InitPythonConfig(&config);
    check(PyConfig_SetBytesArgv(&config, argc, argv));
    check(PyConfig_SetBytesString(&config, &config.home, HOME));
    check(Py_InitializeFromConfig(&config));
    PyConfig_Clear(&config);
}

// Runs the command `python`.
int main(int argc, char **argv) {
    start(argc, argv);
    return Py_RunMain();
}

void __wasm_call_ctors(void);

// Starts Python, and leaves it running. `essaim/_interpreters.py` calls this function instead of `_start`.
__attribute__((export_name("initialize"))) void initialize(void) {
    __wasm_call_ctors();
    start(0, NULL);
}
