//! Short codes that a person reads on one machine and types on another, such as `7-guitar-sunset`.

use std::fmt;
use std::str::FromStr;

/// The words of codes, in alphabetical order. A word stands for one byte.
pub(super) const WORDS: &str = include_str!("words.txt");
/// Highest number at the beginning of a code.
const MAX_NUMBER: u8 = 99;

/// Code for pairing two machines: a number and two words.
///
/// The number is public. It distinguishes machines that offer a code at the same time. The two
/// words are secret. There are 2^16 pairs of them, so an attacker with one guess succeeds with a
/// probability of 1 in 65,536.
#[derive(Clone, PartialEq, Eq)]
pub struct Code {
    number: u8,
    words: [&'static str; 2],
}

/// Error for text that is not a code. The code was not used, so it remains valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodeError {
    /// The text does not consist of a number and two words.
    #[error("{0:?} is not a code")]
    Form(String),
    /// One of the words does not occur in codes.
    #[error("no code contains the word {0:?}")]
    Word(String),
}

impl CodeError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            CodeError::Form(_) => "write a number and two words, such as 7-guitar-sunset",
            CodeError::Word(_) => "compare the word with the code on the other machine",
        }
    }
}

impl Code {
    /// Creates a random code.
    pub(super) fn random() -> Code {
        let [number, one, other] = rand::random();
        let word = |byte: u8| WORDS.split_whitespace().nth(byte.into()).unwrap_or_default();
        Code { number: 1 + number % MAX_NUMBER, words: [word(one), word(other)] }
    }

    /// Returns the public number at the beginning of the code.
    pub(crate) fn number(&self) -> u8 {
        self.number
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Code { number, words: [one, other] } = self;
        write!(f, "{number}-{one}-{other}")
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Code({}-…)", self.number)
    }
}

impl FromStr for Code {
    type Err = CodeError;

    fn from_str(text: &str) -> Result<Code, CodeError> {
        let wrong = || CodeError::Form(text.to_owned());
        let lower = text.trim().to_ascii_lowercase();
        let parts: Vec<&str> = lower.split(['-', ' ']).collect();
        let [number, one, other] = parts[..] else { return Err(wrong()) };
        let number = number.parse().map_err(|_| wrong())?;
        if !(1..=MAX_NUMBER).contains(&number) {
            return Err(wrong());
        }
        let word = |typed: &str| {
            let known = WORDS.split_whitespace().find(|word| *word == typed);
            known.ok_or_else(|| CodeError::Word(typed.to_owned()))
        };
        Ok(Code { number, words: [word(one)?, word(other)?] })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn there_are_256_different_words() {
        let words: Vec<&str> = WORDS.split_whitespace().collect();
        assert_eq!(words.len(), 256);
        assert!(words.iter().all(|word| word.bytes().all(|c| c.is_ascii_lowercase())));
        // The first four letters suffice to tell two words apart.
        let starts: BTreeSet<&str> = words.iter().map(|word| &word[..4]).collect();
        assert_eq!(starts.len(), 256);
        assert!(words.is_sorted());
    }

    #[test]
    fn a_code_is_parsed_as_people_write_it() {
        let code: Code = "7-guitar-sunset".parse().expect("a code");
        assert_eq!(code.to_string(), "7-guitar-sunset");
        for written in ["7-Guitar-SUNSET", " 7 guitar sunset\n"] {
            assert_eq!(written.parse::<Code>(), Ok(code.clone()), "{written:?}");
        }
        for _ in 0..100 {
            let code = Code::random();
            assert_eq!(code.to_string().parse::<Code>(), Ok(code));
        }
        for wrong in ["", "7", "guitar-sunset", "0-guitar-sunset", "100-guitar-sunset", "7-a-b-c"] {
            assert_eq!(wrong.parse::<Code>(), Err(CodeError::Form(wrong.to_owned())));
        }
        assert_eq!("7-guitr-sunset".parse::<Code>(), Err(CodeError::Word("guitr".to_owned())));
    }
}
