//! Command with placeholders, and the line for a shell that it becomes with the values of a job.

use essaim_jobs::printable_line;

use super::edits::Edit;
use super::shell::Dialect;
use crate::fail::Fail;

/// Usual spellings of the placeholders that options can rename, in the order of [`Spellings::of`].
pub const USUAL: [&str; 7] = ["{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{%}"];

/// Part of a command.
#[derive(Clone, Debug)]
enum Piece {
    Text(Vec<u8>),
    /// End of a word of the command line.
    Break,
    /// All values of the job.
    Values(Edit),
    /// Value at a position from 1 on, or from -1 backwards.
    Value(isize, Edit),
    /// Number of the job, or of its slot. The flag asks for leading zeros.
    Number(bool),
    Slot(bool),
    Total,
}

/// Placeholders of one command line.
#[derive(Clone, Debug, Default)]
pub struct Spellings {
    /// Spellings that replace the [`USUAL`] ones.
    pub renamed: [Option<Vec<u8>>; 7],
    pub has_plus: bool,
    /// Names of the values, from a header.
    pub names: Vec<Vec<u8>>,
    /// True if a name in braces must be that of exactly one value.
    pub checks_names: bool,
}

fn refusal(placeholder: &[u8], hint: &str) -> Fail {
    let shown = printable_line(&String::from_utf8_lossy(placeholder));
    Fail::new(format!("essaim parallel has no placeholder {shown}"), hint)
}

impl Spellings {
    /// Returns the piece for the placeholder with an index in [`USUAL`].
    fn of(index: usize) -> Piece {
        match index {
            0 => Piece::Values(Edit::NONE),
            1 => Piece::Values(Edit::Trim(false, 1)),
            2 => Piece::Values(Edit::Trim(true, 0)),
            3 => Piece::Values(Edit::Folder),
            4 => Piece::Values(Edit::Trim(true, 1)),
            5 => Piece::Number(false),
            _ => Piece::Slot(false),
        }
    }

    /// Reads a placeholder without a position at the beginning of a text. Returns it with its length.
    fn plain(&self, text: &[u8]) -> Result<Option<(Piece, usize)>, Fail> {
        if text.starts_with(b"{=") && text[2..].windows(2).any(|pair| pair == b"=}") {
            return Err(refusal(
                b"{= perl expression =}",
                "let the shell compute the value, as with $(…) or ${…}",
            ));
        }
        let spellings = USUAL
            .iter()
            .zip(&self.renamed)
            .map(|(usual, own)| own.as_deref().unwrap_or(usual.as_bytes()));
        let found = spellings.enumerate().filter(|(_, spelling)| text.starts_with(spelling));
        if let Some((index, spelling)) = found.max_by_key(|(_, spelling)| spelling.len()) {
            return Ok(Some((Spellings::of(index), spelling.len())));
        }
        let end = text.iter().position(|byte| *byte == b'}');
        let Some(end) = end.filter(|_| self.has_plus && text.starts_with(b"{")) else {
            return Ok(None);
        };
        let piece = match &*String::from_utf8_lossy(&text[1..end]) {
            "##" => Piece::Total,
            "0#" => Piece::Number(true),
            "0%" => Piece::Slot(true),
            "slot" => Piece::Slot(false),
            inner => match Edit::of_plus(inner) {
                Some(Some(edit)) => Piece::Values(edit),
                Some(None) => {
                    return Err(refusal(
                        &text[..=end],
                        "let the shell compute the value, as with ${…}",
                    ));
                }
                None => return Ok(None),
            },
        };
        Ok(Some((piece, end + 1)))
    }

    /// Checks the name in braces at the beginning of a text, if there is one. `is_text` is true if it is no placeholder.
    fn check_name(&self, text: &[u8], is_text: bool) -> Result<(), Fail> {
        let Some(inner) = text.strip_prefix(b"{").filter(|_| self.checks_names) else {
            return Ok(());
        };
        let Some(end) = inner.iter().position(|byte| *byte == b'}') else { return Ok(()) };
        let braces = String::from_utf8_lossy(&text[..end + 2]);
        let word = String::from_utf8_lossy(&inner[..end]);
        let is_word = word.starts_with(char::is_alphabetic)
            && word.chars().all(|letter| letter.is_alphanumeric() || " _-.()%/".contains(letter))
            && !word.contains("..");
        let name = word.trim_end_matches(['.', '/']).as_bytes();
        let problem = match self.names.iter().filter(|known| *known == name).count() {
            0 if is_text && is_word => "no column has",
            2.. if !name.is_empty() => "several columns have",
            _ => return Ok(()),
        };
        let names = self.names.iter().map(|name| format!("{{{}}}", String::from_utf8_lossy(name)));
        let names = names.collect::<Vec<_>>().join(" ");
        let hint = format!(
            "the names are {names}; --colsep names their separator, --header N their line, and \
             --verbatim accepts the braces"
        );
        Err(Fail::new(
            printable_line(&format!("{problem} the name in `{braces}`")),
            printable_line(&hint),
        ))
    }

    /// Reads any placeholder at the beginning of a text. Returns it with its length.
    fn read(&self, text: &[u8]) -> Result<Option<(Piece, usize)>, Fail> {
        let found = self.plain(text)?;
        let Some(inner) = text.strip_prefix(b"{").filter(|_| found.is_none()) else {
            return Ok(found);
        };
        let digits =
            inner.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b'-').count();
        let numbered =
            String::from_utf8_lossy(&inner[..digits]).parse().ok().map(|at| (at, digits));
        let named =
            (1..).zip(&self.names).filter(|(_, name)| !name.is_empty() && inner.starts_with(name));
        for (position, len) in named.map(|(at, name)| (at, name.len())).chain(numbered) {
            let rest = inner[len..].trim_ascii_start();
            let found = match self.plain(&[b"{", rest].concat())? {
                Some((Piece::Values(edit), len)) if position != 0 => {
                    (Piece::Value(position, edit), len)
                }
                Some(other) => other,
                None => continue,
            };
            return Ok(Some((found.0, text.len() - rest.len() + found.1 - 1)));
        }
        Ok(None)
    }
}

/// Facts of a job that placeholders stand for.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub values: &'a [Vec<u8>],
    pub number: u64,
    pub slot: usize,
    /// Numbers of all jobs and of all slots, as far as they are known.
    pub total: u64,
    pub slots: usize,
}

/// Way in which a template keeps the shell from reading values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    Nothing,
    Values(Dialect),
    /// Each word of the command is quoted as a whole.
    Words(Dialect),
}

/// Command, tag or path with placeholders.
#[derive(Clone, Debug)]
pub struct Template {
    /// Pieces between white space, and the white space between them.
    groups: Vec<Vec<Piece>>,
    quoting: Quoting,
    /// True if a group is repeated for each value.
    repeats: bool,
}

impl Template {
    /// Parses some words.
    ///
    /// # Errors
    /// Returns an error for a placeholder of GNU parallel that essaim lacks.
    pub fn new(
        words: &[Vec<u8>],
        spellings: &Spellings,
        quoting: Quoting,
        repeats: bool,
    ) -> Result<Template, Fail> {
        // The braces of an expression in Perl may be words of their own.
        if let Some(at) = words.join(&b' ').windows(2).position(|pair| pair == b"{=") {
            spellings.plain(&words.join(&b' ')[at..])?;
        }
        let mut groups: Vec<Vec<Piece>> = Vec::new();
        for (index, word) in words.iter().enumerate() {
            groups.extend((index > 0).then(|| vec![Piece::Break]));
            let mut group = Vec::from_iter(word.is_empty().then(|| Piece::Text(Vec::new())));
            let mut rest = &word[..];
            while let Some(&byte) = rest.first() {
                let found = spellings.read(rest)?;
                // The braces of `${HOME}` are the shell's, and those of `%{url}` a program's.
                if !matches!(word[..word.len() - rest.len()], [.., b'$' | b'%' | b'\\']) {
                    spellings.check_name(rest, found.is_none())?;
                }
                let (piece, len) = found.unwrap_or((Piece::Text(vec![byte]), 1));
                rest = &rest[len..];
                match (group.last_mut(), piece) {
                    (_, space @ Piece::Text(_)) if byte.is_ascii_whitespace() => {
                        groups.extend([std::mem::take(&mut group), vec![space]]);
                    }
                    (Some(Piece::Text(text)), Piece::Text(more)) => text.extend(more),
                    (_, piece) => group.push(piece),
                }
            }
            groups.push(group);
        }
        Ok(Template { groups, quoting, repeats })
    }

    fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.groups.iter().flatten()
    }

    pub fn has_placeholder(&self) -> bool {
        self.pieces().any(|piece| !matches!(piece, Piece::Text(_) | Piece::Break))
    }

    /// True if a placeholder needs the number of all jobs.
    pub fn needs_total(&self) -> bool {
        self.pieces().any(|piece| matches!(piece, Piece::Total | Piece::Number(true)))
    }

    /// Completes a command. If it has no placeholder, it gets the values at its end, unless jobs `have_no_values`. If its
    /// name has one, the values are code.
    pub fn into_command(mut self, have_no_values: bool) -> Template {
        if !self.has_placeholder() && !have_no_values {
            self.groups.extend((!self.groups.is_empty()).then(|| vec![Piece::Break]));
            self.groups.push(vec![Piece::Values(Edit::NONE)]);
        }
        let ends_name = |piece: &&Piece| match piece {
            Piece::Text(text) => {
                text.iter().any(|byte| byte.is_ascii_whitespace() || *byte == b'=')
            }
            _ => true,
        };
        let is_code =
            !matches!(self.pieces().find(ends_name), None | Some(Piece::Text(_) | Piece::Break));
        if is_code && matches!(self.quoting, Quoting::Values(_)) {
            self.quoting = Quoting::Nothing;
        }
        self
    }

    /// Returns the text for a job.
    pub fn fill(&self, facts: Facts<'_>) -> Vec<u8> {
        let mut line = Line { quoting: self.quoting, text: Vec::new(), word: None };
        for group in &self.groups {
            let has_values = group.iter().any(|piece| matches!(piece, Piece::Values(_)));
            if !self.repeats || !has_values || facts.values.is_empty() {
                line.add_group(group, facts.values, facts);
                continue;
            }
            for (index, value) in facts.values.chunks(1).enumerate() {
                line.end_word(index > 0);
                line.add_group(group, value, facts);
            }
        }
        line.close_word();
        line.text
    }
}

/// Text that a template is becoming.
struct Line {
    quoting: Quoting,
    text: Vec<u8>,
    /// Word that is to be quoted as a whole.
    word: Option<Vec<u8>>,
}

impl Line {
    fn add(&mut self, text: &[u8], is_value: bool) {
        match self.quoting {
            Quoting::Words(_) => self.word.get_or_insert_default().extend(text),
            Quoting::Values(dialect) if is_value => dialect.quote(text, &mut self.text),
            _ => self.text.extend(text),
        }
    }

    fn close_word(&mut self) {
        if let (Quoting::Words(dialect), Some(word)) = (self.quoting, self.word.take()) {
            self.text.extend((!self.text.is_empty()).then_some(b' '));
            dialect.quote(&word, &mut self.text);
        }
    }

    /// Begins another word, if `is_due`.
    fn end_word(&mut self, is_due: bool) {
        match self.quoting {
            _ if !is_due => {}
            Quoting::Words(_) => self.close_word(),
            _ => self.text.push(b' '),
        }
    }

    /// Adds some pieces, of which `{}` stands for `values`.
    fn add_group(&mut self, group: &[Piece], values: &[Vec<u8>], facts: Facts<'_>) {
        let padded = |number: u64, most: u64, is_padded: bool| {
            let width = if is_padded { most.to_string().len() } else { 0 };
            format!("{number:0width$}").into_bytes()
        };
        for piece in group {
            match piece {
                Piece::Text(text) => self.add(text, false),
                Piece::Break => self.end_word(true),
                Piece::Values(edit) => {
                    for (index, value) in values.iter().enumerate() {
                        self.end_word(index > 0);
                        self.add(&edit.apply(value), true);
                    }
                }
                Piece::Value(position, edit) => {
                    let index = if *position < 0 {
                        facts.values.len() as isize + position
                    } else {
                        position - 1
                    };
                    match usize::try_from(index).ok().and_then(|at| facts.values.get(at)) {
                        Some(value) => self.add(&edit.apply(value), true),
                        None => self.add(b"", false),
                    }
                }
                Piece::Number(is_padded) => {
                    self.add(&padded(facts.number, facts.total, *is_padded), false);
                }
                Piece::Slot(is_padded) => {
                    self.add(&padded(facts.slot as u64, facts.slots as u64, *is_padded), false);
                }
                Piece::Total => self.add(&padded(facts.total, 0, false), false),
            }
        }
    }
}
