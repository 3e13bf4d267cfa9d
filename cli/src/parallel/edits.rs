//! Changes that a placeholder makes to a value, such as the removal of its extension by `{.}`.

use regex::bytes::{Captures, NoExpand, Regex};

/// Change of a value.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Removes the folders if the flag is set, and then a number of extensions.
    Trim(bool, usize),
    /// Keeps the folder, as `dirname` does.
    Folder,
    /// Keeps all before the last slash.
    BeforeName,
    /// Keeps a number of extensions.
    Extensions(usize),
    /// Replaces an empty value.
    Default(Vec<u8>),
    /// Keeps the bytes from a position on, perhaps only a number of them.
    Part(usize, Option<usize>),
    /// Replaces at most a number of matches, or all for 0.
    Replace(Regex, Vec<u8>, usize),
    /// Removes the shortest end that the pattern matches.
    ShortestEnd(Regex),
    /// Writes at most a number of matches in capitals, or else in small letters.
    Case(Regex, bool, usize),
}

/// Compiles a regular expression for bytes.
pub fn pattern(text: &str) -> Option<Regex> {
    // Letters beyond ASCII need the mode for Unicode, in which a dot matches no stray byte.
    Regex::new(&format!("(?-u){text}")).or_else(|_| Regex::new(text)).ok()
}

fn name_of(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// Returns the position of the dot before the last `count` extensions, which have at least `least` bytes each.
fn start_of_extensions(path: &[u8], count: usize, least: usize) -> Option<usize> {
    (0..count).try_fold(path.len(), |end, _| {
        let dot = path[..end].iter().rposition(|byte| b"./".contains(byte))?;
        (path[dot] == b'.' && end - dot > least).then_some(dot)
    })
}

fn folder_of(path: &[u8]) -> &[u8] {
    fn without_slashes(path: &[u8]) -> &[u8] {
        &path[..path.iter().rposition(|byte| *byte != b'/').map_or(path.len().min(1), |at| at + 1)]
    }
    let path = without_slashes(path);
    path.iter().rposition(|byte| *byte == b'/').map_or(b".", |at| without_slashes(&path[..=at]))
}

impl Edit {
    /// The edit of `{}`.
    pub const NONE: Edit = Edit::Trim(false, 0);

    /// Returns the edit of a placeholder that only `--plus` has, by the text between its braces. The inner value is `None`
    /// if essaim cannot make it.
    pub fn of_plus(text: &str) -> Option<Option<Edit>> {
        let fixed = match text {
            "+/" => Some(Edit::BeforeName),
            "+." | "+.." | "+..." => Some(Edit::Extensions(text.len() - 1)),
            ".." | "..." => Some(Edit::Trim(false, text.len())),
            "/.." | "/..." => Some(Edit::Trim(true, text.len() - 1)),
            "choose_k" | "uniq" | "sshlogin" | "host" | "agrp" | "hgrp" => return Some(None),
            _ => None,
        };
        if fixed.is_some() {
            return Some(fixed);
        }
        let signs = [":-", ":", "##", "#", "%%", "%", "//", "/#", "/%", "/", "^^", "^", ",,", ","];
        let with_rest =
            |sign| Some((sign, text.strip_prefix(sign).filter(|rest| !rest.is_empty())?));
        let (sign, rest) = signs.into_iter().find_map(with_rest)?;
        let removal =
            |text: String| pattern(&text).map(|found| Edit::Replace(found, Vec::new(), 1));
        // Perl would put variables and groups into a text with these.
        let is_literal = |text: &str| !text.contains(['$', '@', '\\']);
        Some(match sign {
            ":-" => is_literal(rest).then(|| Edit::Default(rest.into())),
            ":" => match rest.split_once(':') {
                Some((at, len)) => Some(Edit::Part(at.parse().ok()?, Some(len.parse().ok()?))),
                None => Some(Edit::Part(rest.parse().ok()?, None)),
            },
            "##" => removal(format!("^{rest}")),
            "#" => removal(format!("(?U)^{rest}")),
            "%%" => removal(format!("{rest}$")),
            "%" => pattern(&format!("^(?:{rest})$")).map(Edit::ShortestEnd),
            "^^" | ",," => pattern(rest).map(|found| Edit::Case(found, sign == "^^", 0)),
            "^" | "," => {
                pattern(&format!("^(?:{rest})")).map(|found| Edit::Case(found, sign == "^", 1))
            }
            _ => {
                let (old, new) = rest.split_once('/')?;
                let start = if sign == "/#" { "^" } else { "" };
                let end = if sign == "/%" { "$" } else { "" };
                let found = pattern(&format!("{start}{old}{end}")).filter(|_| is_literal(new));
                found.map(|found| Edit::Replace(found, new.into(), usize::from(sign != "//")))
            }
        })
    }

    pub fn apply(&self, value: &[u8]) -> Vec<u8> {
        let part = match self {
            Edit::Trim(is_name, count) => {
                let value = if *is_name { name_of(value) } else { value };
                &value[..start_of_extensions(value, *count, usize::from(*count > 1))
                    .unwrap_or(value.len())]
            }
            Edit::Folder => folder_of(value),
            Edit::BeforeName => &value[..value.iter().rposition(|byte| *byte == b'/').unwrap_or(0)],
            Edit::Extensions(1) => value
                .iter()
                .rposition(|byte| *byte == b'.')
                .map_or(&[][..], |dot| &value[dot + 1..]),
            Edit::Extensions(count) => {
                start_of_extensions(value, *count, 1).map_or(&[][..], |dot| &value[dot + 1..])
            }
            // GNU parallel takes a zero for empty, too.
            Edit::Default(other) if matches!(value, b"" | b"0") => other,
            Edit::Default(_) => value,
            Edit::Part(at, len) => {
                let rest = value.get(*at..).unwrap_or_default();
                &rest[..len.map_or(rest.len(), |len| len.min(rest.len()))]
            }
            Edit::Replace(old, new, most) => {
                return old.replacen(value, *most, NoExpand(new)).into();
            }
            Edit::ShortestEnd(end) => {
                let start = (0..=value.len()).rev().find(|at| end.is_match(&value[*at..]));
                &value[..start.unwrap_or(value.len())]
            }
            Edit::Case(letters, is_capital, most) => {
                let changed = |found: &Captures<'_>| match is_capital {
                    true => found[0].to_ascii_uppercase(),
                    false => found[0].to_ascii_lowercase(),
                };
                return letters.replacen(value, *most, changed).into();
            }
        };
        part.to_vec()
    }
}
