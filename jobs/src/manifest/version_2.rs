//! Encoding and placeholders of version 2, from which a converted manifest has its identifier and its
//! arguments. [`crate::legacy::manifest_2`] reads such manifests.

use serde::{Deserialize, Serialize};

use super::{Arg, Manifest, Mount, Name};
use crate::bounds;
use crate::halt::Halt;
use crate::id::{AuthorId, BlobRef};
use crate::options::{JobOptions, Limits};
use crate::placeholder::{escape, replace_placeholders};
use crate::role::Role;
use crate::wire::encode;

/// Version of these manifests.
pub const VERSION: u16 = 2;
/// Name (`argv[0]`) that the program of such a job sees.
pub const PROGRAM_NAME: &str = "essaim";

#[derive(Serialize, Deserialize)]
pub(crate) struct Old {
    version: u16,
    name: Name,
    program: BlobRef,
    role: Role,
    argv: Vec<Arg>,
    values: u8,
    env: Vec<(Arg, Arg)>,
    data: Vec<Mount>,
    chunks: u32,
    first_chunk: u32,
    pages: Vec<BlobRef>,
    limits: Limits,
    strict: bool,
    copies: u8,
    retries: u32,
    halt: Halt,
    folds: bool,
    keep_seconds: u32,
    author: AuthorId,
    created_ms: u64,
    nonce: u64,
}

/// Returns the old encoding of a converted manifest, whose hash is the job's identifier.
pub(super) fn encoded(manifest: &Manifest) -> Vec<u8> {
    let new = manifest.clone();
    let options = manifest.options;
    encode(&Old {
        version: new.version,
        name: new.name,
        program: new.program,
        role: new.role,
        argv: new.argv,
        values: new.values,
        env: new.env,
        data: new.data,
        chunks: new.chunks,
        first_chunk: new.first_chunk,
        pages: new.pages,
        limits: options.limits,
        strict: options.strict,
        copies: options.copies,
        retries: options.retries,
        halt: options.halt,
        folds: options.reduces,
        keep_seconds: options.keep_seconds,
        author: new.author,
        created_ms: new.created_ms,
        nonce: new.nonce,
    })
}

impl From<Old> for Manifest {
    fn from(old: Old) -> Manifest {
        let Old { limits, strict, copies, retries, halt, folds: reduces, keep_seconds, .. } = old;
        Manifest {
            version: old.version,
            name: old.name,
            program: old.program,
            role: old.role,
            argv: old.argv,
            values: old.values,
            invoke: None,
            env: old.env,
            data: old.data,
            out_files: Vec::new(),
            chunks: old.chunks,
            first_chunk: old.first_chunk,
            pages: old.pages,
            options: JobOptions {
                limits,
                strict,
                copies,
                retries,
                halt,
                reduces,
                keep_seconds,
                ..JobOptions::default()
            },
            author: old.author,
            swarm: [0; 32],
            created_ms: old.created_ms,
            nonce: old.nonce,
        }
    }
}

/// Rewrites the arguments of a converted manifest with today's placeholders. In version 2, only
/// `{}` and `{1}`, `{2}` … are placeholders, and `{}` is all values in one argument.
///
/// Returns `None` if today's placeholders cannot express an argument, such as `\{}`, or if the
/// arguments become longer than a manifest.
pub(super) fn arguments(argv: &[Arg], values: u8) -> Option<Vec<String>> {
    let each = |name: fn(usize) -> String| (1..=usize::from(values)).map(name).collect::<Vec<_>>();
    let numbered = |n| format!("{{{n}}}");
    let sample = |n| format!("{n}");
    let all = if values == 1 { "{}".to_owned() } else { each(numbered).join(" ") };
    let all_samples = each(sample).join(" ");
    let input = each(sample).join("\t");
    let mut room = bounds::MANIFEST_BYTES;
    let convert = |argument: &Arg| {
        let new = rewrite(argument.as_str(), escape, &all, numbered)?;
        room = room.checked_sub(new.len())?;
        let meant = rewrite(argument.as_str(), str::to_owned, &all_samples, sample)?;
        let found = replace_placeholders(std::slice::from_ref(&new), values, input.as_bytes(), 0);
        (found.ok()? == [meant]).then_some(new)
    };
    argv.iter().map(convert).collect()
}

/// Replaces `{}` by `all`, each `{n}` by `one(n)`, and the text between them by `text`. Returns
/// `None` if the result grows too long for an argument.
fn rewrite(
    argument: &str,
    text: fn(&str) -> String,
    all: &str,
    one: fn(usize) -> String,
) -> Option<String> {
    let mut result = String::new();
    let mut start = 0;
    for (at, _) in argument.match_indices('{') {
        let inside = &argument[at + 1..];
        let (digits, after) =
            inside.split_at(inside.bytes().take_while(u8::is_ascii_digit).count());
        let replacement = match digits.parse() {
            _ if !after.starts_with('}') => continue,
            _ if digits.is_empty() => all.to_owned(),
            Ok(number @ 1..) => one(number),
            _ => continue,
        };
        result += &(text(&argument[start..at]) + &replacement);
        start = at + digits.len() + 2;
        if result.len() > bounds::ARG_BYTES {
            return None;
        }
    }
    Some(result + &text(&argument[start..]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    /// Returns the arguments that the program gets for the values in `input`.
    fn filled(argument: &str, input: &str) -> Option<Vec<String>> {
        let values = input.split('\t').count() as u8;
        let converted = arguments(&[argument.to_owned().try_into().unwrap()], values)?;
        Some(replace_placeholders(&converted, values, input.as_bytes(), 0).unwrap())
    }

    #[test]
    fn arguments_keep_their_meaning() {
        for (argument, input, expected) in [
            ("--seed={}", "a.txt", "--seed=a.txt"),
            ("<{}>", "a\tb", "<a b>"),
            ("{2}{1}{02}", "a\tb", "bab"),
            ("{.} {#} {0} {%} {1/} {}", "d/a.txt", "{.} {#} {0} {%} {1/} d/a.txt"),
            (r#"{"n": {1}}\{.}"#, "a", r#"{"n": a}\{.}"#),
            ("", "a", ""),
        ] {
            assert_eq!(filled(argument, input).unwrap(), [expected], "{argument}");
        }
    }

    #[test]
    fn an_argument_that_would_change_is_refused() {
        for argument in [r"\{}", "{= {} =}", &"{}".repeat(2_000)] {
            assert_eq!(filled(argument, "a\tb"), None, "{argument}");
        }
    }
}
