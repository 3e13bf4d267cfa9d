//! Names and arguments in a job, and the rules for the names of its files.

use crate::bounds::{self, Text};

/// Argument of a program, or the name or value of an environment variable.
pub type Arg = Text<{ bounds::ARG_BYTES }>;
/// Name of a program, a data file, or a function.
pub type Name = Text<{ bounds::NAME_BYTES }>;

/// Checks that files with the given names can exist in one folder, and returns their number. The
/// folders that contain them count, too.
///
/// Each name is a relative path of at most [`bounds::DATA_DEPTH`] parts, without `.` and `..`. A
/// part has at most [`bounds::NAME_BYTES`]. No name occurs twice, and no name is the folder of
/// another.
///
/// # Errors
/// Returns the first name that breaks these rules.
pub fn check_names<'a>(names: impl Iterator<Item = &'a str>) -> Result<usize, String> {
    let mut names: Vec<&str> = names.collect();
    let plain = |part: &str| {
        let is_short = part.len() <= bounds::NAME_BYTES;
        is_short && !matches!(part, "" | "." | "..") && !part.contains(['\0', '\\'])
    };
    let fits =
        |name: &str| name.split('/').all(plain) && name.split('/').count() <= bounds::DATA_DEPTH;
    if let Some(name) = names.iter().find(|name| !fits(name)) {
        return Err((*name).to_owned());
    }
    // In this order, the files in a folder follow directly after its name.
    names.sort_unstable_by(|one, other| one.split('/').cmp(other.split('/')));
    let clash = names.array_windows().find(|[name, next]| {
        next.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    });
    if let Some([name, _]) = clash {
        return Err((*name).to_owned());
    }
    let mut count = 0;
    let mut last = "";
    for name in names {
        let known = last.split('/').zip(name.split('/')).take_while(|(one, other)| one == other);
        count += name.split('/').count() - known.count();
        last = name;
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_and_unsafe_file_names_are_refused() {
        let check = |names: &[&str]| check_names(names.iter().copied());
        assert_eq!(check(&["a", "b/c", "b/d", "bc", "b-c"]), Ok(6), "five files and a folder");
        assert_eq!(check(&["x/a/b/c", "x/b/b/c", "x/a/b/d"]), Ok(8));
        let [long, deep] = ["x".repeat(255), ["a"; 64].join("/")];
        assert_eq!(check(&[long.as_str(), deep.as_str()]), Ok(65));
        for bad in [
            &["a", "b", "a"][..],
            &["b/c", "b-c", "b"],
            &[""],
            &["/a"],
            &["a/"],
            &["../a"],
            &["a/./b"],
            &["a\0"],
        ] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
        for bad in [format!("a/x{long}"), format!("a/{deep}")] {
            assert!(check(&[bad.as_str()]).is_err(), "{bad}");
        }
    }
}
