//! Command with placeholders, and the line for a shell that it becomes with the values of a job.

use essaim_jobs::placeholder::{self, Braces, Meaning, Named, Part, Position, Syntax, USUAL};
use essaim_jobs::printable_line;

use super::plus::{Edit, Plus};
use super::shell::Dialect;
use crate::fail::Fail;

/// Part of a command.
#[derive(Clone, Debug)]
enum Piece {
    Text(Vec<u8>),
    /// End of a word of the command line.
    Break,
    /// All values of the job.
    Values(Edit),
    Value(Position, Edit),
    /// Number of the job, or of its slot. The flag asks for leading zeros.
    Number(bool),
    Slot(bool),
    Total,
}

/// Settings of the placeholders of one command line.
#[derive(Clone, Debug, Default)]
pub struct Spellings {
    /// Spellings that replace the [`USUAL`] ones.
    pub renamed: [Option<Vec<u8>>; USUAL.len()],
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

fn refusal_of_perl() -> Fail {
    refusal(b"{= perl expression =}", "let the shell compute the value, as with $(…) or ${…}")
}

impl Piece {
    /// Converts a piece of the parser.
    fn of(parsed: placeholder::Piece<'_, Plus>) -> Result<Piece, Fail> {
        let value = |edit| match parsed.position {
            None | Some(Position::FromStart(0) | Position::FromEnd(0)) => Piece::Values(edit),
            Some(position) => Piece::Value(position, edit),
        };
        Ok(match parsed.meaning {
            Meaning::Text => Piece::Text(parsed.text.to_vec()),
            Meaning::Value(part) => value(Edit::Part(part)),
            Meaning::Number => Piece::Number(false),
            Meaning::Slot => Piece::Slot(false),
            Meaning::Unsupported => return Err(refusal_of_perl()),
            Meaning::Extension(Plus::Value(edit)) => value(edit),
            Meaning::Extension(Plus::Total) => Piece::Total,
            Meaning::Extension(Plus::PaddedNumber) => Piece::Number(true),
            Meaning::Extension(Plus::Slot(is_padded)) => Piece::Slot(is_padded),
            Meaning::Extension(Plus::Refused) => {
                return Err(refusal(parsed.text, "let the shell compute the value, as with ${…}"));
            }
        })
    }
}

impl Spellings {
    fn parse<'a>(&self, text: &'a [u8]) -> Vec<placeholder::Piece<'a, Plus>> {
        let syntax = Syntax {
            renamed: &self.renamed,
            names: &self.names,
            extension: self.has_plus.then_some(Plus::read),
            is_for_workers: false,
        };
        syntax.parse(text)
    }

    /// Checks the names in braces in a piece of a word.
    fn check_names(&self, word: &[u8], piece: &placeholder::Piece<'_, Plus>) -> Result<(), Fail> {
        let text = String::from_utf8_lossy(piece.text);
        for braces in Braces::all_in(&text).filter(|_| self.checks_names) {
            let before = text.as_bytes()[..braces.at].last().or(word[..piece.at].last());
            // With --plus, a name can have further endings.
            let name = braces.name.trim_end_matches(['.', '/']);
            // The braces of `${HOME}` and `{a..z}` are the shell's, and those of `%{url}` a program's.
            if matches!(before, Some(b'$' | b'%' | b'\\')) || name.is_empty() {
                continue;
            }
            let is_text = matches!(piece.meaning, Meaning::Text) && !braces.text.contains("..");
            match (Braces { name, ..braces }).among(&self.names) {
                Named::Unknown if is_text => return Err(self.wrong_name("no column has", braces)),
                Named::Several(..) => return Err(self.wrong_name("several columns have", braces)),
                _ => {}
            }
        }
        Ok(())
    }

    fn wrong_name(&self, problem: &str, braces: Braces<'_>) -> Fail {
        let names = self.names.iter().map(|name| format!("{{{}}}", String::from_utf8_lossy(name)));
        let names = names.collect::<Vec<_>>().join(" ");
        let hint = format!(
            "the names are {names}; --colsep names their separator, --header N their line, and \
             --verbatim accepts the braces"
        );
        let message = format!("{problem} the name in `{}`", braces.text);
        Fail::new(printable_line(&message), printable_line(&hint))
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
        let line = words.join(&b' ');
        if let Some(at) = line.windows(2).position(|pair| pair == b"{=")
            && matches!(spellings.parse(&line[at..])[0].meaning, Meaning::Unsupported)
        {
            return Err(refusal_of_perl());
        }
        let mut groups: Vec<Vec<Piece>> = Vec::new();
        for (index, word) in words.iter().enumerate() {
            groups.extend((index > 0).then(|| vec![Piece::Break]));
            let mut group = Vec::from_iter(word.is_empty().then(|| Piece::Text(Vec::new())));
            for parsed in spellings.parse(word) {
                spellings.check_names(word, &parsed)?;
                match Piece::of(parsed)? {
                    Piece::Text(text) => {
                        let is_space = u8::is_ascii_whitespace;
                        for run in text.chunk_by(|one, next| is_space(one) == is_space(next)) {
                            let piece = Piece::Text(run.to_vec());
                            if is_space(&run[0]) {
                                groups.extend([std::mem::take(&mut group), vec![piece]]);
                            } else {
                                group.push(piece);
                            }
                        }
                    }
                    piece => group.push(piece),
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
            self.groups.push(vec![Piece::Values(Edit::Part(Part::WHOLE))]);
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
                Piece::Value(position, edit) => match position.of(facts.values) {
                    Some(value) => self.add(&edit.apply(value), true),
                    None => self.add(b"", false),
                },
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
