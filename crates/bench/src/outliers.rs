//! Rounds of a measurement whose times are far from those of the others.

/// Distance from the median above which a round is an outlier, as a multiple of the median absolute
/// deviation. As in hyperfine, this is ten standard deviations of a normal distribution.
const OUTLIER: f64 = 14.826;
/// Minimum distance of an outlier from the median, as a fraction of the median. It matters if all
/// other rounds took nearly the same time.
const FAR: f64 = 0.1;

/// Counts the outliers among `seconds`, which is sorted.
pub(crate) fn outliers(seconds: &[f64]) -> usize {
    let median = |sorted: &[f64]| sorted.get(sorted.len() / 2).copied().unwrap_or(0.0);
    let middle = median(seconds);
    let mut distances: Vec<f64> = seconds.iter().map(|time| (time - middle).abs()).collect();
    distances.sort_by(f64::total_cmp);
    let limit = (OUTLIER * median(&distances)).max(FAR * middle);
    distances.iter().filter(|distance| **distance > limit).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_far_from_the_others_is_an_outlier() {
        assert_eq!(outliers(&[1.0, 1.01, 1.01, 1.02, 1.6]), 1);
        assert_eq!(outliers(&[1.0, 1.0, 1.0, 1.0, 1.01]), 0, "the difference is small");
        assert_eq!(outliers(&[0.5, 1.0, 1.5, 2.0, 2.5]), 0, "no round differs from the others");
        assert_eq!((outliers(&[1.0]), outliers(&[])), (0, 0));
    }
}
