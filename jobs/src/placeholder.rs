//! Placeholders in a program's arguments, replaced with values from each chunk.
//!
//! All chunks of a job have the same arguments. If the manifest states how many values a chunk has
//! ([`crate::Description::values`]), the worker replaces the placeholders before it runs the chunk.
//! The values are the chunk's input, or the name of its input file ([`crate::ChunkInput::File`]).
//! The program's standard input stays the same.
//!
//! The placeholders are those of GNU parallel. For the value `bees/queen.tar.gz` they stand for:
//!
//! | placeholder | text | meaning |
//! | --- | --- | --- |
//! | `{}` | `bees/queen.tar.gz` | the value itself |
//! | `{.}` | `bees/queen.tar` | the value without its extension |
//! | `{/}` | `queen.tar.gz` | the file name |
//! | `{//}` | `bees` | the folder |
//! | `{/.}` | `queen.tar` | the file name without its extension |
//! | `{#}` | `1` | the number of the chunk, counted from 1 |
//!
//! In `{2}`, `{2.}`, `{2/}`, `{2//}` and `{2/.}`, a number selects one of several values. Without a
//! number, the argument is repeated for each value. After a backslash, as in `\{}`, a placeholder
//! is plain text.
//!
//! `essaim parallel` has the same parser ([`Syntax`]) with other settings, and the same [`Part`]s.

mod name;
mod part;
mod syntax;

use std::borrow::Cow;
use std::convert::Infallible;

use crate::bounds;

pub use name::{Braces, Named};
pub use part::Part;
pub use syntax::{Extension, Meaning, Piece, Position, Syntax, USUAL};

/// Syntax of the arguments in a manifest.
const ARGUMENTS: Syntax<'static, Infallible> =
    Syntax { renamed: &[], names: &[], extension: None, is_for_workers: true };

/// Reason why placeholders cannot be replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlaceholderError {
    /// A placeholder refers to a value that no chunk has.
    #[error("an argument contains `{placeholder}`, but a chunk has {}", counted(*values))]
    NoValue {
        /// Placeholder in the argument, such as `{3}`.
        placeholder: String,
        /// Maximum number of values per chunk.
        values: usize,
    },
    /// An argument contains a placeholder, but the chunks of the job have no values.
    #[error("the argument `{argument}` has a placeholder, and the input has no values for it")]
    NoValues {
        /// Argument with the placeholder.
        argument: String,
    },
    /// GNU parallel has such a placeholder, or a similar one, but essaim does not.
    #[error("an argument contains `{placeholder}`, which essaim cannot replace")]
    Unsupported {
        /// Placeholder in the argument, such as `{%}`.
        placeholder: String,
    },
    /// A value for a placeholder is not valid UTF-8.
    #[error("the value `{value}` is not text (UTF-8), so it cannot be an argument")]
    NotText {
        /// Value that is not valid UTF-8, with unprintable bytes escaped.
        value: String,
    },
    /// A path contains a placeholder such as `{}`, but a chunk does not have exactly one value.
    #[error("the path `{path}` contains a value, but a chunk has {}", counted(usize::from(*values)))]
    NotOne {
        /// Path with its placeholders.
        path: String,
        /// Maximum number of values per chunk.
        values: u8,
    },
    /// The values of the chunk are unknown, as this machine has no table of the job's inputs.
    #[error("the values of the chunk are not known on this machine")]
    Unknown,
    /// An argument becomes too long when its placeholders are replaced.
    #[error("an argument with its values inserted is longer than {max} bytes", max = bounds::ARG_BYTES)]
    TooLong,
    /// There are too many arguments once each value has an argument of its own.
    #[error("there are more than {max} arguments with all values inserted", max = bounds::ARGV)]
    TooMany,
}

fn counted(values: usize) -> String {
    if values == 1 { "only one value".to_owned() } else { format!("{values} values") }
}

impl PlaceholderError {
    /// Returns a one-line hint on how the user can solve the problem.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            Self::NoValue { placeholder, .. } => format!(
                "`{{1}}` is the first value of a chunk, `{{2}}` the second, and `{{}}` each of \
                 them; for the text itself, write `\\{placeholder}`"
            ),
            Self::NoValues { .. } => {
                "with `:::: FILE` instead of INPUT, each line is a value (`:::: -` reads standard \
                 input), and with --per-file each file name; for the text itself, write `\\{}`"
                    .into()
            }
            Self::Unsupported { placeholder } => format!(
                "there are {{}} {{.}} {{/}} {{//}} {{/.}} {{#}}, and with a number {{1}} {{1.}} \
                 {{1/}} {{1//}} {{1/.}}; for the text itself, write `\\{placeholder}`"
            ),
            Self::NotText { .. } => {
                "leave out the placeholders: the program also gets the value on standard input"
                    .into()
            }
            Self::NotOne { .. } => {
                "write {#} for the number of the chunk, or {1} for the first of several values"
                    .into()
            }
            Self::Unknown => "--results DIR writes the files into a folder for each chunk".into(),
            Self::TooLong | Self::TooMany => "use fewer or shorter values per chunk".into(),
        }
    }
}

/// Divides an argument at its placeholders.
#[must_use]
pub fn pieces(argument: &str) -> Vec<Piece<'_, Infallible>> {
    ARGUMENTS.parse(argument.as_bytes())
}

/// True if the argument changes when placeholders are replaced, or if that fails.
#[must_use]
pub fn has_placeholder(argument: &str) -> bool {
    match &pieces(argument)[..] {
        [] => false,
        [Piece { meaning: Meaning::Text, text, .. }] => text.len() != argument.len(),
        _ => true,
    }
}

/// True if a value takes the place of some braces in an argument.
#[must_use]
pub fn has_value(argument: &str) -> bool {
    pieces(argument).iter().any(|piece| matches!(piece.meaning, Meaning::Value(_)))
}

/// Returns an argument that stands for the plain text `text`.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut end = 0;
    for piece in pieces(text) {
        // A gap is the backslash of the text before a placeholder, which needs another one.
        let gap = &text[end..piece.at];
        let is_plain = piece.meaning == Meaning::Text && gap.is_empty();
        end = piece.at + piece.text.len();
        escaped.extend([gap, if is_plain { "" } else { "\\" }, &text[piece.at..end]]);
    }
    escaped
}

/// Returns an argument for chunks that have no values. Removes the backslashes before placeholders.
/// A number in braces is plain text here, as in the regular expression `a{2}`.
///
/// # Errors
/// Returns [`PlaceholderError::NoValues`] if the argument contains a placeholder.
pub fn without_values(argument: &str) -> Result<String, PlaceholderError> {
    let texts = pieces(argument).into_iter().map(|piece| match (piece.meaning, piece.position) {
        (Meaning::Text, _) | (Meaning::Value(Part::WHOLE), Some(_)) => Ok(as_text(piece.text)),
        _ => Err(PlaceholderError::NoValues { argument: argument.to_owned() }),
    });
    texts.collect()
}

/// Returns the arguments of chunk number `chunk`, with its values in place of all placeholders.
///
/// `input` is the chunk's input, at most [`bounds::VALUES_BYTES`] bytes. It holds at most `values`
/// values separated by TABs; a single value is the whole input. An argument that consists only of
/// missing values is left out.
///
/// # Errors
/// Returns [`PlaceholderError`] if a placeholder is unknown or exceeds `values`, if a value is not
/// text, or if the arguments become too long or too many.
pub fn replace_placeholders(
    arguments: &[String],
    values: u8,
    input: &[u8],
    chunk: u32,
) -> Result<Vec<String>, PlaceholderError> {
    if input.len() > bounds::VALUES_BYTES {
        return Err(PlaceholderError::TooLong);
    }
    let whole = std::str::from_utf8(input)
        .map_err(|_| PlaceholderError::NotText { value: input.escape_ascii().to_string() })?;
    let present = if values > 1 { whole.split('\t').collect() } else { vec![whole] };
    let values = Values { present, most: values.into(), number: u64::from(chunk) + 1 };
    let mut replaced = Vec::with_capacity(arguments.len());
    for argument in arguments {
        values.insert(argument, &mut replaced)?;
    }
    Ok(replaced)
}

/// Returns the path of an output file of chunk number `chunk`, with the values of the chunk in
/// place of all placeholders. `values` is 0 if the chunks have no values: `{#}` is still replaced
/// then. Otherwise, the arguments are those of [`replace_placeholders`].
///
/// # Errors
/// Returns [`PlaceholderError`] as [`replace_placeholders`] does, and also if the path would stand
/// for several paths or for none.
pub fn replace_in_path(
    path: &str,
    values: u8,
    input: &[u8],
    chunk: u32,
) -> Result<String, PlaceholderError> {
    let not_one = || PlaceholderError::NotOne { path: path.to_owned(), values };
    if values != 1 && parse(path)?.iter().any(is_for_each_value) {
        return Err(not_one());
    }
    let input = if values > 0 { input } else { &[] };
    let replaced = replace_placeholders(&[path.to_owned()], values, input, chunk)?;
    replaced.into_iter().find(|path| !path.is_empty()).ok_or_else(not_one)
}

/// Values of one chunk.
struct Values<'a> {
    present: Vec<&'a str>,
    /// Maximum number of values per chunk. Some chunks may have fewer.
    most: usize,
    /// Number of the chunk, counted from 1.
    number: u64,
}

impl Values<'_> {
    /// Appends an argument to `replaced`, with values in place of its placeholders.
    fn insert(&self, argument: &str, replaced: &mut Vec<String>) -> Result<(), PlaceholderError> {
        let pieces = parse(argument)?;
        let is_repeated = pieces.iter().any(is_for_each_value);
        let times = if is_repeated { self.present.len() } else { 1 };
        for nth in 0..times {
            let texts = pieces.iter().map(|piece| self.text(piece, nth));
            let texts: Vec<Option<Cow<'_, str>>> = texts.collect::<Result<_, _>>()?;
            if !texts.is_empty() && texts.iter().all(Option::is_none) {
                continue;
            }
            if texts.iter().flatten().map(|text| text.len()).sum::<usize>() > bounds::ARG_BYTES {
                return Err(PlaceholderError::TooLong);
            }
            if replaced.len() == bounds::ARGV {
                return Err(PlaceholderError::TooMany);
            }
            replaced.push(texts.into_iter().flatten().collect());
        }
        Ok(())
    }

    /// Returns the text for one piece of an argument; `None` if this chunk lacks the value. `nth`
    /// is the index of the value for which the argument is repeated.
    fn text<'a>(
        &'a self,
        piece: &Piece<'a, Infallible>,
        nth: usize,
    ) -> Result<Option<Cow<'a, str>>, PlaceholderError> {
        let part = match piece.meaning {
            Meaning::Value(part) => part,
            Meaning::Number => return Ok(Some(Cow::Owned(self.number.to_string()))),
            _ => return Ok(Some(as_text(piece.text))),
        };
        let value = match piece.position {
            None => self.present.get(nth),
            Some(position @ Position::FromStart(number)) if (1..=self.most).contains(&number) => {
                position.of(&self.present)
            }
            Some(_) => {
                let placeholder = as_text(piece.text).into_owned();
                return Err(PlaceholderError::NoValue { placeholder, values: self.most });
            }
        };
        Ok(value.map(|value| as_text(part.of(value.as_bytes()))))
    }
}

/// Converts a piece of an argument, or a part of a value. Nothing is lost, because these begin and
/// end at ASCII characters.
fn as_text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

/// True if a piece stands for each value, as `{}` and `{.}` do.
fn is_for_each_value(piece: &Piece<'_, Infallible>) -> bool {
    matches!(piece.meaning, Meaning::Value(_)) && piece.position.is_none()
}

/// Divides an argument at its placeholders, if a worker can replace all of them.
fn parse(argument: &str) -> Result<Vec<Piece<'_, Infallible>>, PlaceholderError> {
    let pieces = pieces(argument);
    match pieces.iter().find(|piece| piece.meaning == Meaning::Unsupported) {
        Some(piece) => {
            Err(PlaceholderError::Unsupported { placeholder: as_text(piece.text).into() })
        }
        None => Ok(pieces),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(argument: &str, values: u8, input: &str) -> Result<Vec<String>, PlaceholderError> {
        replace_placeholders(&[argument.to_owned()], values, input.as_bytes(), 6)
    }

    #[test]
    fn placeholders_are_replaced_by_values() {
        let cases: [(&str, u8, &str, &[&str]); 12] = [
            ("--seed={}", 1, "7", &["--seed=7"]),
            ("{}{}", 1, "a\tb", &["a\tba\tb"]),
            ("{2}-{1}", 2, "a\tb", &["b-a"]),
            ("{}", 2, "a b\tc", &["a b", "c"]),
            ("-{.}={2}", 2, "a.x\tb.y", &["-a=b.y", "-b=b.y"]),
            ("{\"a\": {1}}", 2, "x\ty", &["{\"a\": x}"]),
            ("{x} { } {1", 1, "x", &["{x} { } {1"]),
            ("a{2,3} {1.5,}", 1, "x", &["a{2,3} {1.5,}"]),
            ("é{}é", 1, "ü", &["éüé"]),
            ("{#}/{#}", 1, "x", &["7/7"]),
            ("", 1, "x", &[""]),
            ("{}", 1, "", &[""]),
        ];
        for (argument, values, input, out) in cases {
            assert_eq!(filled(argument, values, input).unwrap(), out, "{argument}");
        }
    }

    #[test]
    fn a_path_stands_for_one_file() {
        let path = |path, values, input: &str| replace_in_path(path, values, input.as_bytes(), 6);
        let one = |path: &str| Ok(path.to_owned());
        assert_eq!(path("small/{/.}.png", 1, "bees/a.b.jpg"), one("small/a.b.png"));
        assert_eq!(path("{2}-{1}", 2, "a\tb"), one("b-a"));
        assert_eq!(path("part-{#}", 0, &"x".repeat(1_000)), one("part-7"));
        for (wrong, values) in [("{}", 0), ("{/}", 2), ("{2}", 2), ("", 1), ("{}", 1)] {
            let error = Err(PlaceholderError::NotOne { path: wrong.to_owned(), values });
            assert_eq!(path(wrong, values, ""), error, "{wrong} with {values} values");
        }
        assert!(matches!(path("{1}", 0, ""), Err(PlaceholderError::NoValue { .. })));
    }

    #[test]
    fn missing_values_leave_no_empty_argument() {
        let cases: [(&str, &[&str]); 5] =
            [("{2}", &[]), ("{2/}{3}", &[]), ("-{2}", &["-"]), ("{1}{2}", &["a"]), ("{}", &["a"])];
        for (argument, out) in cases {
            assert_eq!(filled(argument, 3, "a").unwrap(), out, "{argument}");
        }
    }

    #[test]
    fn a_backslash_makes_a_placeholder_plain_text() {
        let cases = [
            (r"\{}", "{}"),
            (r"[a-z]\{2}", "[a-z]{2}"),
            (r"\{= x =}{}", "{= x =}v"),
            (r"\{a} \{2\}\", r"\{a} \{2\}\"),
        ];
        for (argument, out) in cases {
            assert_eq!(filled(argument, 1, "v").unwrap(), [out], "{argument}");
            assert_eq!(has_placeholder(argument), argument != out, "{argument}");
        }
    }

    #[test]
    fn without_values_an_argument_has_no_placeholders() {
        let cases = [("a{2}", "a{2}"), (r"\{}.\{#}", "{}.{#}"), ("{x} {", "{x} {"), ("", "")];
        for (argument, text) in cases {
            assert_eq!(without_values(argument).unwrap(), text, "{argument}");
        }
        for argument in ["{}", "--name={/.}", "{#}", "{2.}", "{%}", r"\{}{= 1 =}"] {
            let error = PlaceholderError::NoValues { argument: argument.to_owned() };
            assert_eq!(without_values(argument), Err(error));
        }
    }

    #[test]
    fn unknown_placeholders_missing_values_and_other_bytes_are_refused() {
        for placeholder in ["{0}", "{3}", "{4//}"] {
            let placeholder = placeholder.to_owned();
            let error = filled(&format!("a{placeholder}"), 2, "a\tb");
            assert_eq!(error, Err(PlaceholderError::NoValue { placeholder, values: 2 }));
        }
        let unsupported = [
            "{%}",
            "{= s/{}// =}",
            "{#:%04d}",
            "{:%6s}",
            "{2:%.2f}",
            "{##}",
            "{..}",
            "{+/}",
            "{-1}",
            "{1#}",
            "{99999999999999999999}",
        ];
        for placeholder in unsupported {
            let placeholder = placeholder.to_owned();
            assert!(has_placeholder(&placeholder), "{placeholder}");
            let error = filled(&format!("a {placeholder}"), 1, "a");
            assert_eq!(error, Err(PlaceholderError::Unsupported { placeholder }));
        }
        assert!(matches!(
            replace_placeholders(&["{}".into()], 1, b"\xff", 0),
            Err(PlaceholderError::NotText { .. })
        ));
        assert!(has_placeholder("a{12}") && !has_placeholder("a{") && !has_placeholder(""));
    }

    #[test]
    fn the_length_and_the_number_of_arguments_are_limited() {
        let many = "{}".repeat(100);
        let long = "x".repeat(bounds::ARG_BYTES / 100 + 1);
        assert_eq!(filled(&many, 1, &long), Err(PlaceholderError::TooLong));
        let long = "x".repeat(bounds::VALUES_BYTES + 1);
        assert_eq!(filled("{#}", 1, &long), Err(PlaceholderError::TooLong));
        let arguments = vec!["{}".to_owned(); 8];
        let values = "\t".repeat(bounds::ARGV / 8);
        let replaced = |values: &str| replace_placeholders(&arguments, 255, values.as_bytes(), 0);
        assert_eq!(replaced(&values), Err(PlaceholderError::TooMany));
        assert_eq!(replaced(&values[1..]).map(|all| all.len()), Ok(bounds::ARGV));
    }
}
