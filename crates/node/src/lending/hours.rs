//! Lending hours: times of the week at which a machine lends its cores.

use std::fmt;
use std::str::FromStr;

/// Number of minutes in a day.
const DAY: u16 = 24 * 60;
/// English names of the days of the week. The first three letters are enough.
const NAMES: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Local day of the week and time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Day of the week, from 0 for Monday to 6 for Sunday.
    pub day: u8,
    /// Number of minutes since midnight.
    pub minute: u16,
}

impl Moment {
    /// Returns the current time in this machine's time zone.
    #[must_use]
    pub fn now() -> Moment {
        let now = jiff::ZonedDateTime::now();
        Moment {
            day: now.weekday().to_monday_zero_offset().unsigned_abs(),
            minute: u16::from(now.hour().unsigned_abs()) * 60
                + u16::from(now.minute().unsigned_abs()),
        }
    }
}

/// Times of the week at which a machine lends its cores. Without a range, the machine lends at all
/// times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hours(pub Vec<HourRange>);

impl Hours {
    /// Returns true if `moment` is within the lending hours.
    #[must_use]
    pub fn contain(&self, moment: Moment) -> bool {
        self.0.is_empty() || self.0.iter().any(|range| range.contains(moment))
    }
}

/// Time range that repeats on certain days of the week. A range whose end is not after its start
/// ends on the next day, and belongs to the day on which it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HourRange {
    /// Days of the week on which the time range starts, Monday first.
    days: [bool; 7],
    from: u16,
    to: u16,
}

impl HourRange {
    fn contains(&self, Moment { day, minute }: Moment) -> bool {
        let on = |day: u8| self.days[usize::from(day % 7)];
        if self.from < self.to {
            on(day) && (self.from..self.to).contains(&minute)
        } else {
            on(day) && minute >= self.from || on(day + 6) && minute < self.to
        }
    }
}

impl fmt::Display for HourRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days != [true; 7] {
            let days = NAMES.iter().zip(self.days).filter(|(_, is_on)| *is_on);
            write!(f, "{} ", days.map(|(name, _)| &name[..3]).collect::<Vec<_>>().join(","))?;
        }
        let from = self.from;
        let to = self.to;
        write!(f, "{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, to / 60, to % 60)
    }
}

/// Error in the description of a range of lending hours.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HoursError {
    /// The text is not a time range such as `18:00-08:00`.
    #[error("`{0}` is not a range of hours")]
    NotARange(String),
    /// A part of the text is not a time of day.
    #[error("`{0}` is not a time of day")]
    NotATime(String),
    /// A part of the text is not a day of the week.
    #[error("`{0}` is not a day of the week")]
    NotADay(String),
    /// The start and the end of the range are the same.
    #[error("the range `{0}` ends when it begins")]
    Empty(String),
}

impl HoursError {
    /// Returns advice on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            HoursError::NotARange(_) => {
                "write it as 18:00-08:00, or with days before it: \"mon-fri 19:00-07:00\""
            }
            HoursError::NotATime(_) => {
                "times go from 00:00 to 24:00, as 7:30 or 19:00; a range starts before 24:00"
            }
            HoursError::NotADay(_) => {
                "days are mon, tue, wed, thu, fri, sat and sun: sat, sat-sun or mon,wed,fri"
            }
            HoursError::Empty(_) => "the whole day is 00:00-24:00",
        }
    }
}

impl FromStr for HourRange {
    type Err = HoursError;

    fn from_str(text: &str) -> Result<HourRange, HoursError> {
        let no_range = || HoursError::NotARange(text.to_owned());
        let words: Vec<&str> = text.split_ascii_whitespace().collect();
        let (days, times) = match words[..] {
            [times] => ([true; 7], times),
            [written, times] => (days(written)?, times),
            _ => return Err(no_range()),
        };
        let (from, to) =
            times.split_once('-').filter(|(from, _)| from.contains(':')).ok_or_else(no_range)?;
        let begin = minute(from)?;
        let end = minute(to)?;
        if begin == DAY {
            return Err(HoursError::NotATime(from.to_owned()));
        }
        if begin == end {
            return Err(HoursError::Empty(times.to_owned()));
        }
        Ok(HourRange { days, from: begin, to: end })
    }
}

/// Parses a time of day such as `7:30`, and returns the minutes since midnight.
fn minute(text: &str) -> Result<u16, HoursError> {
    let number = |digits: &str, lengths: std::ops::RangeInclusive<usize>| {
        let is_one =
            lengths.contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_digit());
        if is_one { digits.parse::<u16>().ok() } else { None }
    };
    let minutes = || {
        let (hours, minutes) = text.split_once(':')?;
        let minutes = number(minutes, 2..=2).filter(|minutes| *minutes < 60)?;
        Some(number(hours, 1..=2)? * 60 + minutes).filter(|all| *all <= DAY)
    };
    minutes().ok_or_else(|| HoursError::NotATime(text.to_owned()))
}

/// Parses days of the week, written as `sat`, `mon-fri` or `mon,wed,fri`.
fn days(text: &str) -> Result<[bool; 7], HoursError> {
    let day = |word: &str| {
        let small = word.to_ascii_lowercase();
        let is_it = |name: &&str| **name == small || name[..3] == small;
        NAMES.iter().position(is_it).ok_or_else(|| HoursError::NotADay(word.to_owned()))
    };
    let mut days = [false; 7];
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first = day(first)?;
        let last = day(last)?;
        // A range of days may pass the end of the week, as Friday to Monday.
        let count = (last + 7 - first) % 7;
        (first..=first + count).for_each(|day| days[day % 7] = true);
    }
    Ok(days)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    const MON: u8 = 0;
    const FRI: u8 = 4;
    const SAT: u8 = 5;
    const SUN: u8 = 6;

    fn hours(ranges: &[&str]) -> Hours {
        Hours(ranges.iter().map(|text| text.parse().unwrap()).collect())
    }

    fn at(hours: &Hours, day: u8, time: &str) -> bool {
        hours.contain(Moment { day, minute: minute(time).unwrap() })
    }

    #[test]
    fn without_a_range_all_times_are_lending_hours() {
        let always = Hours::default();
        assert!((0..7).all(|day| at(&always, day, "00:00") && at(&always, day, "23:59")));
    }

    #[test]
    fn a_range_includes_its_start_and_excludes_its_end() {
        let day = hours(&["8:00-18:30"]);
        for (time, is_in) in
            [("7:59", false), ("08:00", true), ("18:29", true), ("18:30", false), ("0:00", false)]
        {
            assert_eq!(at(&day, FRI, time), is_in, "{time}");
        }
    }

    #[test]
    fn a_range_over_midnight_belongs_to_the_day_it_starts_on() {
        let nights = hours(&["mon-fri 19:00-07:00"]);
        for (day, time, is_in) in [
            (MON, "00:00", false),
            (MON, "06:59", false),
            (MON, "18:59", false),
            (MON, "19:00", true),
            (MON, "23:59", true),
            (FRI, "00:00", true),
            (FRI, "07:00", false),
            (FRI, "19:00", true),
            (SAT, "06:59", true),
            (SAT, "07:00", false),
            (SAT, "19:00", false),
            (SUN, "03:00", false),
        ] {
            assert_eq!(at(&nights, day, time), is_in, "day {day}, {time}");
        }
    }

    #[test]
    fn a_range_on_sunday_night_ends_on_monday() {
        let night = hours(&["sun 22:00-06:00"]);
        assert!(at(&night, SUN, "22:00") && at(&night, MON, "05:59"));
        assert!(
            !at(&night, SUN, "05:59") && !at(&night, MON, "06:00") && !at(&night, MON, "22:00")
        );
    }

    #[test]
    fn a_day_ends_at_24_00() {
        for text in ["sat-sun 00:00-24:00", "SAT,sunday 0:00-24:00"] {
            let weekend = hours(&[text]);
            assert!(
                at(&weekend, SAT, "00:00")
                    && at(&weekend, SAT, "23:59")
                    && at(&weekend, SUN, "23:59")
            );
            assert!(!at(&weekend, FRI, "23:59") && !at(&weekend, MON, "00:00"), "{text}");
        }
        for text in ["fri 18:00-24:00", "fri 18:00-00:00"] {
            let evening = hours(&[text]);
            assert!(at(&evening, FRI, "23:59") && !at(&evening, SAT, "00:00"), "{text}");
        }
    }

    #[test]
    fn a_range_of_days_may_pass_the_end_of_the_week() {
        let long = hours(&["fri-mon 09:00-10:00"]);
        let on: Vec<u8> = (0..7).filter(|day| at(&long, *day, "9:30")).collect();
        assert_eq!(on, [MON, FRI, SAT, SUN]);
    }

    #[test]
    fn lending_hours_are_the_union_of_the_ranges() {
        let both = hours(&["mon-fri 19:00-07:00", "sat-sun 00:00-24:00"]);
        assert!(at(&both, FRI, "20:00") && at(&both, SAT, "12:00") && at(&both, SUN, "23:59"));
        assert!(!at(&both, MON, "03:00") && !at(&both, FRI, "12:00"));
    }

    #[test]
    fn a_text_that_is_not_a_range_is_refused_with_a_hint() {
        let not_a_range = |text: &str| HoursError::NotARange(text.to_owned());
        let not_a_time = |text: &str| HoursError::NotATime(text.to_owned());
        let not_a_day = |text: &str| HoursError::NotADay(text.to_owned());
        for (text, error) in [
            ("", not_a_range("")),
            ("18-8", not_a_range("18-8")),
            ("mon-fri", not_a_range("mon-fri")),
            ("mon - fri 8:00-9:00", not_a_range("mon - fri 8:00-9:00")),
            ("18:00", not_a_range("18:00")),
            ("18:00-8", not_a_time("8")),
            ("18:00-25:00", not_a_time("25:00")),
            ("18:60-19:00", not_a_time("18:60")),
            ("18:00-+8:00", not_a_time("+8:00")),
            ("24:00-08:00", not_a_time("24:00")),
            ("08:00-24:01", not_a_time("24:01")),
            ("08:00-09:00-10:00", not_a_time("09:00-10:00")),
            ("weekend 08:00-09:00", not_a_day("weekend")),
            ("mon,,fri 08:00-09:00", not_a_day("")),
            ("08:00-08:00", HoursError::Empty("08:00-08:00".to_owned())),
        ] {
            assert_eq!(text.parse::<HourRange>(), Err(error.clone()), "{text}");
            assert!(!error.hint().is_empty());
        }
    }

    #[test]
    fn a_range_is_printed_as_it_can_be_written() {
        for text in ["00:00-24:00", "mon,wed,sun 19:05-07:30"] {
            assert_eq!(text.parse::<HourRange>().unwrap().to_string(), text);
        }
    }
}
