//! Copy of the tested crates in the target folder, into which mistakes are planted. The copy has a
//! target folder of its own, so that unchanged crates are built once.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::plant::Plant;

/// Folders to copy, with the tested crates and the files that their manifests name.
const FOLDERS: [&str; 3] = ["jobs", "coordinator-free", "benches"];
const FILES: [&str; 4] =
    ["Cargo.lock", "clippy.toml", "rust-toolchain.toml", "tests/support/src/skip.rs"];

pub struct Workshop {
    root: PathBuf,
}

/// Outcome of a command that has ended, or was stopped.
pub struct Done {
    pub success: bool,
    /// True if the command did not end in time.
    pub late: bool,
    pub text: String,
}

impl Workshop {
    /// Makes the copy of the source code equal to `source`. Unchanged files are not touched, or
    /// cargo would build them again.
    pub fn open(source: &Path) -> io::Result<Workshop> {
        let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted");
        for folder in FOLDERS {
            mirror(&source.join(folder), &root.join(folder))?;
        }
        for file in FILES {
            write(&root.join(file), &fs::read(source.join(file))?)?;
        }
        let manifest = fs::read_to_string(source.join("Cargo.toml"))?;
        write(&root.join("Cargo.toml"), workspace_of(&manifest).as_bytes())?;
        Ok(Workshop { root })
    }

    /// Plants a mistake, and returns the original content of the changed files.
    pub fn plant(&self, plant: &Plant) -> Result<Vec<(&'static str, String)>, String> {
        let mut pristine = Vec::new();
        for (file, text) in plant.planted(&self.root)? {
            let error = |error: io::Error| format!("{file}: {error}");
            pristine.push((file, fs::read_to_string(self.root.join(file)).map_err(error)?));
            self.put(file, &text).map_err(error)?;
        }
        Ok(pristine)
    }

    pub fn put(&self, file: &str, text: &str) -> io::Result<()> {
        write(&self.root.join(file), text.as_bytes())
    }

    /// Returns the names of a crate's test programs, except this one.
    pub fn test_files(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.root.join(folder).join("tests"))? {
            let path = entry?.path();
            let is_test = path.extension().is_some_and(|end| end == "rs")
                || (path.join("main.rs").exists() && !path.ends_with("planted"));
            if let Some(name) = path.file_stem()
                && is_test
            {
                names.push(name.to_string_lossy().into_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Builds the tests that `args` select, and returns their programs or the compiler's errors.
    pub fn build(&self, args: &[&str]) -> io::Result<Result<Vec<PathBuf>, String>> {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo
            .args(["test", "--no-run", "--offline", "--color", "never"])
            .args(args)
            .current_dir(&self.root);
        // A mistake may leave unused code behind.
        cargo.env("CARGO_TARGET_DIR", self.root.join("target")).env("RUSTFLAGS", "-Awarnings");
        let done = self.run(cargo, Duration::from_secs(1_800))?;
        if !done.success {
            return Ok(Err(done.text));
        }
        let program = |line: &str| {
            Some(self.root.join(line.trim().strip_prefix("Executable ")?.split_once(" (")?.1))
        };
        let closed = |path: PathBuf| PathBuf::from(path.to_string_lossy().trim_end_matches(')'));
        Ok(Ok(done.text.lines().filter_map(program).map(closed).collect()))
    }

    /// Runs a test program with fixed seeds, and stops it if it takes longer than `limit`.
    pub fn program(
        &self,
        program: &Path,
        folder: &str,
        args: &[&str],
        limit: Duration,
    ) -> io::Result<Done> {
        let mut command = Command::new(program);
        command.args(args).current_dir(self.root.join(folder));
        command.env("PROPTEST_RNG_SEED", "1").env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "true");
        self.run(command, limit)
    }

    fn run(&self, mut command: Command, limit: Duration) -> io::Result<Done> {
        // Through a file: a pipe that nobody reads would block the command.
        let log = self.root.join("log");
        let file = fs::File::create(&log)?;
        let mut child =
            command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn().map_err(
                |error| {
                    io::Error::new(
                        error.kind(),
                        format!("{}: {error}", command.get_program().to_string_lossy()),
                    )
                },
            )?;
        let began = Instant::now();
        let mut late = false;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if !late && began.elapsed() > limit {
                late = true;
                child.kill()?;
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        let text = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        Ok(Done { success: status.success(), late, text })
    }
}

/// Returns the manifest of the workspace, reduced to the copied crates.
fn workspace_of(manifest: &str) -> String {
    let mut out = String::from(
        "[workspace]\nresolver = \"3\"\nmembers = [\"jobs\", \"coordinator-free\", \"coordinator-free/sim\"]\n",
    );
    let mut kept = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            kept = line.starts_with("[workspace.") || line.starts_with("[profile.");
        }
        if kept {
            out += line;
            out.push('\n');
        }
    }
    out
}

fn mirror(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_name() == "venv" {
            // `benches/peers/install` puts the rivals there.
            continue;
        }
        let old = entry.path();
        let new = to.join(entry.file_name());
        names.insert(entry.file_name());
        if entry.file_type()?.is_dir() {
            mirror(&old, &new)?;
        } else {
            write(&new, &fs::read(old)?)?;
        }
    }
    for entry in fs::read_dir(to)? {
        let entry = entry?;
        if !names.contains(&entry.file_name()) {
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

fn write(file: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::read(file).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(file, bytes)
}
