//! Paths that the values of chunks name. A run with `--as-here` is granted them.

use essaim_jobs::placeholder::replace_placeholders;
use essaim_store::Draft;
use essaim_view::journal::JournaledRun;

/// Number of the words that are examined at once for paths.
const WORDS: usize = 4_096;

/// Lets a run have the paths that the chunks of a draft name. `words` have placeholders for their `values`.
pub fn name_values(
    run: &mut JournaledRun,
    draft: &mut Draft,
    words: &[String],
    values: u8,
    first_chunk: u32,
) -> std::io::Result<()> {
    let mut named = Ok(());
    let mut waiting = Vec::new();
    let mut name = |waiting: &mut Vec<String>| {
        let result = run.name(waiting.iter().map(String::as_str));
        waiting.clear();
        named = std::mem::replace(&mut named, Ok(())).and(result);
    };
    draft.for_each_inline(|chunk, input| {
        let filled =
            replace_placeholders(words, values, input, first_chunk + chunk).unwrap_or_default();
        waiting.extend(filled.into_iter().filter(|word| !words.contains(word)));
        if waiting.len() >= WORDS {
            name(&mut waiting);
        }
    })?;
    name(&mut waiting);
    named
}
