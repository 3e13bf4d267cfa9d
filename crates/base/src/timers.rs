//! Timers that a test can change, so that it need not wait for their usual values.
//!
//! The environment variable `ESSAIM_TEST_TIMERS` lists changes, such as
//! `Transfers.stall=2s,Nat.forward_after=1s`. A name is that of a struct that `timers!` creates,
//! as in `net/tuning.rs`, and of one of its fields.

use std::any::Any;
use std::time::Duration;

const VARIABLE: &str = "ESSAIM_TEST_TIMERS";
/// Names of the structs of timers.
const GROUPS: [&str; 10] = [
    "Connections",
    "Dht",
    "Discovery",
    "Gossip",
    "Nat",
    "Pairing",
    "Removal",
    "Reports",
    "Transfers",
    "Tuning",
];

/// Returns a `LazyLock` with the given struct of timers, after the changes in the environment.
#[macro_export]
macro_rules! timers {
    ($group:ident { $($name:ident: $value:expr),* $(,)? }) => {
        std::sync::LazyLock::new(|| {
            let mut timers = $group { $($name: $value),* };
            let fields = &mut [$((stringify!($name), &mut timers.$name as &mut dyn std::any::Any)),*];
            $crate::timers::change(stringify!($group), fields, &$crate::timers::changes());
            timers
        })
    };
}

/// Returns the list of changes in the environment.
pub fn changes() -> String {
    std::env::var(VARIABLE).unwrap_or_default()
}

/// Applies those `changes` to `fields` that name the struct `group`.
///
/// # Panics
/// Panics if a change names no struct, or one of `group` has no single duration or no valid time.
pub fn change(group: &str, fields: &mut [(&str, &mut dyn Any)], changes: &str) {
    for change in changes.split_terminator(',') {
        let is_known = change.split_once('.').is_some_and(|(name, _)| GROUPS.contains(&name));
        assert!(is_known, "{VARIABLE} has {change}, which names none of {GROUPS:?}");
    }
    for change in
        changes.split(',').filter_map(|change| change.strip_prefix(group)?.strip_prefix('.'))
    {
        let changed = change.split_once('=').and_then(|(name, time)| {
            let (_, field) = fields.iter_mut().find(|(field, _)| *field == name)?;
            *field.downcast_mut::<Duration>()? = humantime::parse_duration(time).ok()?;
            Some(())
        });
        assert!(changed.is_some(), "{VARIABLE} has {group}.{change}, which sets no timer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two timers of one second after the given changes.
    fn changed(changes: &str) -> [u128; 2] {
        let [mut first, mut second] = [Duration::from_secs(1); 2];
        change("Nat", &mut [("first", &mut first), ("second", &mut second)], changes);
        [first, second].map(|time| time.as_millis())
    }

    #[test]
    fn only_the_named_timers_change() {
        assert_eq!(changed(""), [1_000, 1_000]);
        assert_eq!(changed("Dht.first=1h,Nat.second=20ms"), [1_000, 20]);
    }

    #[test]
    #[should_panic(expected = "Nat.third=1s, which sets no timer")]
    fn a_wrong_name_is_an_error() {
        changed("Nat.third=1s");
    }

    #[test]
    #[should_panic(expected = "NAT.first=1s, which names none")]
    fn a_wrong_struct_is_an_error() {
        changed("NAT.first=1s");
    }
}
