//! Recognition of the heading of a text: the names of a table's columns, and the lines above them.

use super::table::{Row, begins_with_names, is_number};

/// Returns the lines of a text whose lines end with `\n`.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}

/// Returns the number of lines in the heading of a format that marks all of them: with `#` after a
/// first line with `##` (VCF, GFF), or with `@` and two letters (SAM).
pub fn marked_lines(text: &[u8]) -> usize {
    match text {
        [b'#', b'#', first, ..] if first.is_ascii_alphabetic() => comments(text),
        [b'@', b'A'..=b'Z', b'A'..=b'Z', b'\t', ..] => {
            lines(text).take_while(|line| line.starts_with(b"@")).count()
        }
        _ => 0,
    }
}

/// True if a text ends inside a marked heading.
pub fn is_open(text: &[u8]) -> bool {
    marked_lines(text) > 0 && marked_lines(text) == lines(text).count()
}

/// Returns the number of first lines that begin with `#`.
pub fn comments(text: &[u8]) -> usize {
    lines(text).take_while(|line| line.starts_with(b"#")).count()
}

/// Returns a text without its first `count` lines.
pub fn below(text: &[u8], count: usize) -> &[u8] {
    &text[lines(text).take(count).map(<[u8]>::len).sum()..]
}

/// True unless the first of some rows shows that it has values: one of its cells occurs again in its
/// column, or is a number, a date or a code. Nothing tells a row of words from a row of names.
pub fn may_have_names(rows: &[Row]) -> bool {
    let [first, below @ ..] = rows else { return true };
    let below: Vec<&Row> = below.iter().filter(|row| row.cells != first.cells).collect();
    let column = |at: usize| below.iter().filter_map(move |row| row.cells.get(at));
    let is_most = |at: usize, test: &dyn Fn(&[u8]) -> bool| {
        2 * column(at).filter(|cell| test(cell)).count() > column(at).count()
    };
    let cells = || first.cells.iter().enumerate().filter(|(_, cell)| !cell.is_empty());
    let is_name = |(at, cell): (usize, &Vec<u8>)| {
        !has_digit(cell) && !is_missing(cell) && is_most(at, &has_digit)
    };
    let is_value = |(at, cell): (usize, &Vec<u8>)| {
        is_number(cell)
            || column(at).any(|other| other == cell)
            || has_digit(cell)
                && (below.is_empty() || is_most(at, &|other| shape(other) == shape(cell)))
    };
    let year = |cell: &[u8]| {
        str::from_utf8(cell).ok()?.parse().ok().filter(|year| (1900..2100).contains(year))
    };
    let has_years = |cells: &[Vec<u8>]| {
        let years: Vec<u16> = cells.iter().filter_map(|cell| year(cell)).collect();
        years.len() > 1 && years.is_sorted_by(|one, next| one < next)
    };
    cells().any(is_name)
        || has_years(&first.cells) && !below.first().is_some_and(|row| has_years(&row.cells))
        || !cells().any(is_value)
}

/// True if the first of the rows below a heading seems to belong to it, as a row of units does. A row that
/// only lacks its numbers does not.
pub fn continues(rows: &[Row]) -> bool {
    let [first, .., last] = rows else { return false };
    let is_blank = |cell: &&Vec<u8>| cell.is_empty() || is_missing(cell);
    let (numbers, others): (Vec<_>, Vec<_>) =
        first.cells.iter().zip(&last.cells).partition(|(_, below)| is_number(below));
    let only_lacks_numbers = numbers.iter().all(|(cell, _)| is_blank(cell))
        && others.iter().any(|(cell, _)| !is_blank(cell));
    begins_with_names(rows) && !only_lacks_numbers
}

fn has_digit(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
}

/// True if a cell stands for a missing number.
fn is_missing(cell: &[u8]) -> bool {
    ["na", "n/a", "nan", "null", "none", "inf", "-inf", "infinity", "#n/a", "-", "."]
        .iter()
        .any(|word| word.as_bytes().eq_ignore_ascii_case(cell))
}

/// Returns a cell in which `0` stands for each row of digits, and `a` for each row of letters.
fn shape(cell: &[u8]) -> Vec<u8> {
    let kind = |byte: &u8| match byte {
        b'0'..=b'9' => b'0',
        b'a'..=b'z' | b'A'..=b'Z' | 0x80.. => b'a',
        other => *other,
    };
    let mut shape: Vec<u8> = cell.iter().map(kind).collect();
    shape.dedup();
    shape
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::saved::table::first_rows;

    #[test]
    fn a_row_without_its_numbers_is_no_row_of_units() {
        for (first, expected) in
            [(",mg", true), ("-,-", true), ("id,dose", true), ("a,NaN", false), ("a,", false)]
        {
            let rows = first_rows(format!("{first}\nb,1\nc,2\n").as_bytes());
            assert_eq!(continues(&rows), expected, "{first}");
        }
    }

    #[test]
    fn only_a_row_that_shows_values_is_no_heading() {
        for (text, expected) in [
            ("name,city\nAnna,Lyon\nBert,Oslo\n", true),
            ("name,born\nAnna,2001-03-04\nBert,\n", true),
            ("email\nann@example.org\n", true),
            ("id,2019\n1,20\n2,30\n", true),
            ("country,2019,2020\nFrance,1500,2700\n", true),
            (",s1,s2\ng1,1,2\ng2,3,4\n", true),
            ("name,city\nAnna,Lyon\nname,city\n", true),
            ("Anna,Lyon\nBert,Oslo\nCleo,Lyon\n", false),
            ("Anna,2001-03-04\nBert,1999-11-20\n", false),
            ("a,NA,1.5\nb,2,3\nc,4,5\n", false),
            ("Anna,1950,2020\nBert,1960,2021\n", false),
            ("12:00:00,123 up\n", false),
        ] {
            assert_eq!(may_have_names(&first_rows(text.as_bytes())), expected, "{text}");
        }
    }
}
