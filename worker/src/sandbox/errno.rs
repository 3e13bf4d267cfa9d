//! Error numbers of WASI preview 1 (`wasi_snapshot_preview1.witx`, `errno`).

pub(super) const SUCCESS: i32 = 0;
pub(super) const BADF: i32 = 8;
pub(super) const BUSY: i32 = 10;
pub(super) const EXIST: i32 = 20;
pub(super) const FBIG: i32 = 22;
pub(super) const ILSEQ: i32 = 25;
pub(super) const INVAL: i32 = 28;
pub(super) const IO: i32 = 29;
pub(super) const ISDIR: i32 = 31;
pub(super) const LOOP: i32 = 32;
pub(super) const MFILE: i32 = 33;
pub(super) const NAMETOOLONG: i32 = 37;
pub(super) const NODEV: i32 = 43;
pub(super) const NOENT: i32 = 44;
pub(super) const NOSPC: i32 = 51;
pub(super) const NOTDIR: i32 = 54;
pub(super) const NOTEMPTY: i32 = 55;
pub(super) const NOTSOCK: i32 = 57;
pub(super) const NOTSUP: i32 = 58;
pub(super) const PERM: i32 = 63;
pub(super) const SPIPE: i32 = 70;
pub(super) const NOTCAPABLE: i32 = 76;

/// Result of a WASI function: success, an error number, or an error that ends the program.
pub(super) type Answer = wasmtime::Result<Result<(), i32>>;

/// Works like `?`, but returns the error number to the sandboxed program.
macro_rules! attempt {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(errno) => return Ok(Err(errno)),
        }
    };
}
pub(super) use attempt;
