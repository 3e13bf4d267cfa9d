//! Formats counts, factors and shares, alike in all reports.

/// Placeholder for an unknown number in a report.
pub const UNKNOWN: &str = "–";

/// Formats a count with its unit, such as `1 chunk` or `2,048 chunks`. Commas separate thousands.
pub fn count(n: u64, thing: &str) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    let plural = if n == 1 { "" } else { "s" };
    format!("{out} {thing}{plural}")
}

/// Formats a number with at least three digits, such as `1.97`, `19.7` or `1970`.
pub fn three_digits(figure: f64) -> String {
    match figure {
        figure if !figure.is_finite() => UNKNOWN.to_owned(),
        figure if figure.abs() < 9.995 => format!("{figure:.2}"),
        figure if figure.abs() < 99.95 => format!("{figure:.1}"),
        figure => format!("{figure:.0}"),
    }
}

/// Formats a factor such as `1.97×`.
pub fn factor(factor: f64) -> String {
    if factor.is_finite() { format!("{}×", three_digits(factor)) } else { UNKNOWN.to_owned() }
}

/// Formats a fraction as a percentage. Whole percent are shown, or tenths of a percent below 9.95
/// %.
pub fn percent(share: f64) -> String {
    // Adding zero turns minus zero into zero.
    match share * 100.0 + 0.0 {
        percent if !percent.is_finite() => UNKNOWN.to_owned(),
        percent if percent > 0.0 && percent < 0.05 => "<0.1 %".to_owned(),
        percent if percent > 0.0 && percent < 9.95 => format!("{percent:.1} %"),
        percent => format!("{percent:.0} %"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated_and_things_are_in_the_plural() {
        assert_eq!(count(1, "chunk"), "1 chunk");
        assert_eq!(
            [count(0, "peer"), count(999, "peer"), count(1_234_567, "peer")],
            ["0 peers", "999 peers", "1,234,567 peers"]
        );
    }

    #[test]
    fn figures_have_three_digits() {
        assert_eq!(
            [three_digits(1.966), three_digits(9.999), three_digits(123.4), three_digits(f64::NAN)],
            ["1.97", "10.0", "123", UNKNOWN]
        );
        assert_eq!(
            [percent(0.934), percent(0.004), percent(-0.0), percent(f64::INFINITY)],
            ["93 %", "0.4 %", "0 %", UNKNOWN]
        );
    }
}
