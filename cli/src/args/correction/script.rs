//! Commands that need a shell. GNU parallel joins its words, and gives them to one.

use essaim_os::file::quoted;

use super::{Placeholders, is_command};

/// True if the word at an index is an operator of the shell. In `cut -d '|'` and `grep '>' {}`, it is text.
fn is_operator(words: &[&str], at: usize) -> bool {
    let next = words.get(at + 1);
    match words[at] {
        "2>&1" | "2>/dev/null" | ">/dev/null" => true,
        "|" | "||" | "&&" | ";" => next.is_some_and(|word| is_command(word)),
        "<" => next.is_some(),
        ">" | ">>" | "2>" => next.is_some_and(|file| *file != "{}" && !file.starts_with('-')),
        word => word.starts_with(['<', '>']) && word[1..].starts_with('{') && !word.ends_with('>'),
    }
}

/// True if a command with its arguments has an operator of the shell.
pub fn has_operator(words: &[&str]) -> bool {
    (1..words.len()).any(|at| is_operator(words, at))
}

/// Returns the words that let a shell run a command. The values stand behind the script, so that none is run as
/// code. Returns `None` if no parameter can take the place of a placeholder.
pub fn for_shell(
    words: &[&str],
    placeholders: &Placeholders,
    has_one_value: bool,
) -> Option<Vec<String>> {
    let mut values: Vec<&str> = Vec::new();
    let mut script = String::new();
    for (at, word) in words.iter().enumerate() {
        let is_code = at == 0 && !is_command(word) || is_operator(words, at);
        let shown = |text: &str| {
            if is_code || text.is_empty() { text.to_owned() } else { quoted(text).into_owned() }
        };
        let mut end = 0;
        for found in placeholders.in_word(word) {
            let is_within =
                |mark: char| is_code && word[..found.start()].matches(mark).count() % 2 == 1;
            let is_each = found.as_str()[1..].starts_with(['}', '.', '/']);
            if is_within('\'') || is_each && !has_one_value || values.len() == 9 {
                return None;
            }
            values.push(found.as_str());
            let mark = if is_within('"') { "" } else { "\"" };
            script += &format!("{}{mark}${}{mark}", shown(&word[end..found.start()]), values.len());
            end = found.end();
        }
        script += &shown(&word[end..]);
        script += if word.is_empty() { "'' " } else { " " };
    }
    let shell = if is_command("bash") { "bash" } else { "sh" };
    Some(
        [shell, "-c", script.trim_end(), shell]
            .into_iter()
            .chain(values)
            .map(str::to_owned)
            .collect(),
    )
}
