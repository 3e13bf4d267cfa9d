//! Placeholders that only `--plus` has. They are an extension of the parser that `essaim run` has, too.

use std::borrow::Cow;

use essaim_jobs::placeholder::Part;
use regex::bytes::{Captures, NoExpand, Regex};

use super::amounts::pattern;

/// Placeholder of `--plus`.
#[derive(Clone, Debug)]
pub enum Plus {
    Value(Edit),
    /// Number of all jobs.
    Total,
    /// Number of the job, with leading zeros.
    PaddedNumber,
    /// Number of the slot. The flag asks for leading zeros.
    Slot(bool),
    /// Placeholder that essaim lacks.
    Refused,
}

impl Plus {
    /// Reads the text between some braces. Returns `None` if they are plain text.
    pub fn read(inner: &[u8]) -> Option<Plus> {
        let part = |part| Plus::Value(Edit::Part(part));
        let text = String::from_utf8_lossy(inner);
        Some(match &*text {
            "##" => Plus::Total,
            "0#" => Plus::PaddedNumber,
            "0%" => Plus::Slot(true),
            "slot" => Plus::Slot(false),
            "+/" => part(Part::BeforeName),
            "+." | "+.." | "+..." => part(Part::Extensions(text.len() - 1)),
            ".." | "..." => part(Part::Path(text.len())),
            "/.." | "/..." => part(Part::Name(text.len() - 1)),
            "choose_k" | "uniq" | "sshlogin" | "host" | "agrp" | "hgrp" => Plus::Refused,
            _ => Edit::of_expansion(&text)?.map_or(Plus::Refused, Plus::Value),
        })
    }
}

/// Change of a value.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Keeps a part of a path. All placeholders without `--plus` are of this kind.
    Part(Part),
    /// Replaces an empty value.
    Default(Vec<u8>),
    /// Keeps the bytes from a position on, perhaps only a number of them.
    Slice(usize, Option<usize>),
    /// Replaces at most a number of matches, or all for 0.
    Replace(Regex, Vec<u8>, usize),
    /// Removes the shortest end that the pattern matches.
    ShortestEnd(Regex),
    /// Writes at most a number of matches in capitals, or else in small letters.
    Case(Regex, bool, usize),
}

impl Edit {
    /// Reads an edit that is written as in bash, such as `%.c`. The inner value is `None` if essaim cannot make it.
    fn of_expansion(text: &str) -> Option<Option<Edit>> {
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
                Some((at, len)) => Some(Edit::Slice(at.parse().ok()?, Some(len.parse().ok()?))),
                None => Some(Edit::Slice(rest.parse().ok()?, None)),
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

    pub fn apply<'a>(&'a self, value: &'a [u8]) -> Cow<'a, [u8]> {
        let part = match self {
            Edit::Part(part) => part.of(value),
            // GNU parallel takes a zero for empty, too.
            Edit::Default(other) if matches!(value, b"" | b"0") => other,
            Edit::Default(_) => value,
            Edit::Slice(at, len) => {
                let rest = value.get(*at..).unwrap_or_default();
                &rest[..len.map_or(rest.len(), |len| len.min(rest.len()))]
            }
            Edit::Replace(old, new, most) => {
                return old.replacen(value, *most, NoExpand(new));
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
                return letters.replacen(value, *most, changed);
            }
        };
        Cow::Borrowed(part)
    }
}
