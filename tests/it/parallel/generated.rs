//! Generated command lines with hostile values. `ESSAIM_CASES` sets their number, and `ESSAIM_SEED` the first seed.

use std::env;

use super::{Desk, has_gnu_parallel};

/// Parts of values.
const PARTS: [&[u8]; 30] = [
    b"a",
    b"b.c",
    b"d/e",
    b"/",
    b".",
    b"-",
    b"-n",
    b" ",
    b"  ",
    b"\t",
    b"\n",
    b"\r",
    b"'",
    b"''",
    b"\"",
    b"\\",
    b"$(touch made)",
    b"`touch made`",
    b"; touch made",
    b"$HOME",
    b"*",
    b"~",
    b"{}",
    b"{#}",
    b"!",
    b"#",
    b",",
    b"\xff",
    b"\xc3",
    b"\xc3\xa9",
];
const PLACEHOLDERS: [&str; 14] = [
    "{}", "{}", "{.}", "{/}", "{//}", "{/.}", "{#}", "{1}", "{2}", "{-1}", "{1.}", "x{}y",
    "{/}={2/}", "text",
];
const OPTIONS: [&[&str]; 6] = [
    &["", "", "-n2", "-N 2", "-j1 -X", "-j2 -m", "--xargs"],
    &["", "", "--tag", "--tagstring t:{/}"],
    &["", "", "--link"],
    &["", "", "", "--colsep ,"],
    &["", "", "", "--dry-run", "-v", "--lb"],
    &["", "", "", "--plus", "--trim lr"],
];

/// Generator of numbers (SplitMix64).
pub(super) struct Dice(pub u64);

impl Dice {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % end
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// Returns some values as words for bash.
    fn values(&mut self) -> String {
        let mut words = String::new();
        for _ in 0..=self.below(4) {
            let value: Vec<u8> =
                (0..self.below(4)).flat_map(|_| self.pick(&PARTS)).copied().collect();
            words += &format!(
                " $'{}'",
                value.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>()
            );
        }
        words
    }

    fn line(&mut self) -> String {
        let mut options = OPTIONS.map(|choices| self.pick(choices)).join(" ");
        let words: Vec<String> =
            (0..self.below(4)).map(|_| format!("'{}'", self.pick(&PLACEHOLDERS))).collect();
        let command = if self.below(3) == 0 { "-q printf '<%s>'" } else { r#"printf "'<%s>'""# };
        let (start, mut lists) = match self.below(3) {
            0 => (format!(r"printf '%s\0'{} |", self.values()), " :::: -".to_owned()),
            _ => (String::new(), format!(" :::{}", self.values())),
        };
        if !start.is_empty() || self.below(2) == 0 {
            options += " -0";
        }
        if self.below(2) == 0 {
            lists += &format!(" {}{}", self.pick(&[":::", ":::", ":::+"]), self.values());
        }
        format!("{start} parallel -k {options} {command} {}{lists}", words.join(" "))
    }
}

#[test]
fn generated_lines_do_what_they_do_with_gnu_parallel_and_values_stay_text() {
    let number = |name, usual| env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first: u64 = number("ESSAIM_SEED", 0);
    let desk = Desk::new();
    for seed in (first..first + number("ESSAIM_CASES", 60)).take(if has_gnu_parallel() {
        usize::MAX
    } else {
        0
    }) {
        desk.compare(format!("{} # seed {seed}", Dice(seed).line()).as_bytes());
        assert!(!desk.path("work/made").exists(), "seed {seed}");
    }
}
