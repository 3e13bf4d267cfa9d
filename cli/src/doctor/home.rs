//! Checks of a node's home folder: access, key permissions, and free disk space.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::Diagnostic;
use essaim_os::file::lock_holder;
use essaim_os::private::{access_of_others, restricting_command};
use essaim_store::{Home, HomeError, Repair, SavedJob, free_bytes};

use super::Check;
use crate::fail::{Fail, with_hint};
use crate::format::{count, size};
use crate::node::NodeOptions;
use crate::node_reports;

/// Minimum free disk space recommended for storing jobs, in bytes.
const LITTLE_SPACE: u64 = 1 << 30;
/// Minimum free disk space needed for a node's own files, in bytes.
const NO_SPACE: u64 = 16 << 20;

/// Returns the home folder of a node that starts with these options: the one given with `--home`,
/// or else the first default folder. If the user cannot write there, returns the folder that
/// replaces it, and a warning.
///
/// # Errors
/// Returns an error if no default folder is known.
pub fn dir(options: &NodeOptions) -> Result<(PathBuf, Option<Check>), Fail> {
    if let Some(dir) = &options.home {
        return Ok((dir.clone(), None));
    }
    let first = Home::first_default();
    // If a node runs in the first home, `Home::visit_default` would create another one.
    if let Ok(first) = &first
        && matches!(Home::visit(first), Ok(_) | Err(HomeError::InUse(_)))
    {
        return Ok((first.clone(), None));
    }
    if let Ok(home) = Home::visit_default()
        && let Some(Diagnostic { message, hint }) = node_reports::replaced(&home)
    {
        return Ok((home.dir().to_owned(), Some(Check::warning("home", message, hint))));
    }
    Ok((first.map_err(with_hint)?, None))
}

/// Repairs the home that is given with `--home`, or else all default homes.
///
/// # Errors
/// Returns an error if no default folder is known.
pub fn repair(options: &NodeOptions) -> Result<Vec<Check>, Fail> {
    let repair = |dir: PathBuf| {
        let shown = dir.display();
        let repaired = Home::repair(&dir).and_then(|(home, repair)| {
            let jobs = SavedJob::all(&home);
            Ok((jobs.map_err(|source| HomeError::Store { path: dir.clone(), source })?, repair))
        });
        let (jobs, Repair { lost, unrestored, shortened, .. }) = match repaired {
            Ok(repaired) => repaired,
            Err(error @ HomeError::InUse(_)) => {
                let hint = "if that home is damaged, stop essaim there first";
                return Check::warning("repair", error.to_string(), hint);
            }
            Err(error) => {
                return Check::bad("repair", Fail::of(&error, "").to_string(), error.hint());
            }
        };
        let restored = lost.map(|lost| {
            format!(
                "a new database has {} of {}; other jobs and the reputations of other machines are lost, \
                 and their files are in {}",
                jobs.len(),
                count((jobs.len() + unrestored) as u64, "unfinished job"),
                lost.display()
            )
        });
        let shortened = (shortened > 0)
            .then(|| format!("{} lost some outputs", count(shortened as u64, "job")));
        match restored.into_iter().chain(shortened).collect::<Vec<_>>().join("; ") {
            done if done.is_empty() => Check::ok("repair", format!("{shown} is not damaged")),
            done => {
                let hint = "`essaim jobs` lists the jobs, and `essaim attach` continues one";
                Check::warning("repair", format!("{shown} was damaged: {done}"), hint)
            }
        }
    };
    Ok(options.homes()?.into_iter().map(repair).collect())
}

/// Checks the home folder `dir`, the keys in it, and the free space on its disk. `limit` is the
/// number of bytes that files of other machines may occupy on its disk.
pub fn checks(dir: &Path, limit: u64) -> Vec<Check> {
    let mut checks = vec![used(dir)];
    checks.extend(keys(dir));
    checks.push(match free_bytes(dir) {
        Ok(free) => disk(dir, free, limit),
        Err(error) => {
            let message = format!("cannot determine the free space for {}: {error}", dir.display());
            Check::bad("disk", message, "check that disk, or name another folder with --home DIR")
        }
    });
    checks
}

/// Checks that a node can use the home folder `dir`. A node that already runs in the folder is no
/// problem.
fn used(dir: &Path) -> Check {
    match Home::visit(dir) {
        Ok(_) if is_open(dir) => {
            let message = format!("other users have access to {}", dir.display());
            let hint = format!(
                "choose a folder for essaim alone, with --home DIR; or run `{}` if no \
                 other user needs the folder",
                restricting_command(dir)
            );
            Check::warning("home", message, hint)
        }
        Ok(_) => Check::ok("home", format!("{} can be used", dir.display())),
        Err(HomeError::InUse(_)) => {
            let by = lock_holder(&dir.join("lock"))
                .map_or_else(String::new, |process| format!(" (process {process})"));
            Check::ok("home", format!("essaim is running in {}{by}", dir.display()))
        }
        Err(error) => Check::bad("home", Fail::of(&error, "").to_string(), error.hint()),
    }
}

/// True if other users have access to the folder `dir`. A node closes its home to them, but not a
/// folder that existed before, contains other files, or belongs to another user.
fn is_open(dir: &Path) -> bool {
    matches!(access_of_others(dir), Ok(Some(_)))
}

/// Checks that the node's secret keys are valid, and that only this user can read them.
fn keys(dir: &Path) -> Vec<Check> {
    let problems = ["node.key", "author.key"].into_iter().filter_map(|name| key_problem(dir, name));
    let bad: Vec<_> = problems.map(|(message, hint)| Check::bad("keys", message, hint)).collect();
    if bad.is_empty() {
        vec![Check::ok("keys", "no other user can read them, or there are none yet")]
    } else {
        bad
    }
}

/// Returns the problem of the key file `name` in the folder `dir`, and its hint.
fn key_problem(dir: &Path, name: &str) -> Option<(String, String)> {
    let path = dir.join(name);
    let shown = path.display();
    let restrict = restricting_command(&path);
    match access_of_others(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => Some((
            format!("cannot inspect {shown}: {error}"),
            format!("check the owner and the permissions of {}", dir.display()),
        )),
        Ok(Some(access)) => Some((
            format!("other users can read or write {shown} ({access})"),
            format!("run `{restrict}`; if another user may have read the key, move the file away"),
        )),
        Ok(None) => match whole::read(&path, SHORT_BYTES) {
            Ok(key) if key.len() == 32 => None,
            Err(error) if error.kind() != ErrorKind::InvalidData => Some((
                format!("cannot read {shown}: {error}"),
                format!("make yourself the owner with `chown`, and run `{restrict}`"),
            )),
            _ => Some((
                format!("{shown} is not a key"),
                "move the file away; essaim creates a new key at its next start".to_owned(),
            )),
        },
    }
}

/// Checks that there is enough free disk space for the folder `dir`.
fn disk(dir: &Path, free: u64, limit: u64) -> Check {
    let message = format!("{} free on the disk of {}", size(free), dir.display());
    if free < NO_SPACE {
        let hint = "free some space, or name a folder on another disk with --home DIR";
        Check::bad("disk", message, hint)
    } else if free < LITTLE_SPACE {
        let hint = "free some space: inputs, outputs and data are stored there";
        Check::warning("disk", message, hint)
    } else if free < limit {
        let hint = format!(
            "files of other machines may occupy {} there: allow less with --disk SIZE, or free some \
             space",
            size(limit)
        );
        Check::warning("disk", message, hint)
    } else {
        Check::ok("disk", message)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::super::State;
    use super::*;

    #[test]
    fn a_disk_is_judged_by_its_free_space_and_the_limit_for_other_nodes() {
        let state = |free, limit| disk(Path::new("/"), free, limit).state;
        assert_eq!(state(1 << 20, 0), State::Bad);
        assert_eq!(state(100 << 20, 0), State::Warning);
        assert_eq!(state(5 << 30, 10 << 30), State::Warning);
        assert_eq!(state(20 << 30, 10 << 30), State::Ok);
    }

    #[test]
    #[cfg(unix)]
    fn a_home_in_a_folder_that_users_share_is_worth_a_warning() {
        use std::fs;
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(used(dir.path()).state, State::Ok);
        fs::write(dir.path().join("another user's file"), "").unwrap();
        for shared in [0o1777, 0o775] {
            fs::set_permissions(dir.path(), fs::Permissions::from_mode(shared)).unwrap();
            assert_eq!(used(dir.path()).state, State::Warning);
        }
    }

    #[test]
    #[cfg(unix)]
    fn a_key_that_other_users_can_read_is_bad_and_so_is_a_file_that_is_no_key() {
        use std::fs;
        use std::os::unix::fs::PermissionsExt;
        let home = tempfile::tempdir().unwrap();
        let states = || keys(home.path()).iter().map(|check| check.state).collect::<Vec<_>>();
        assert_eq!(states(), [State::Ok]);
        let key = home.path().join("node.key");
        fs::write(&key, [0; 32]).unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
        assert_eq!(states(), [State::Ok]);
        fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!(states(), [State::Bad]);
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(&key, [0; 31]).unwrap();
        assert_eq!(states(), [State::Bad]);
    }
}
