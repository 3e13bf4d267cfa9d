//! Tests that start the command and also use the crates of the product, for example to act as a
//! peer or to read a home. The rules of `tests/it` apply.
#![cfg_attr(not(linux), allow(unused, reason = "many tests need Linux"))]
#![allow(clippy::unwrap_used, reason = "tests")]

mod alike;
mod bare_net;
#[cfg(linux)]
mod claims;
#[cfg(linux)]
mod cluster;
mod collusion;
mod company;
#[cfg(target_os = "linux")]
mod detached;
mod doors;
mod engines;
mod explain;
mod host;
#[cfg(unix)]
mod hosts;
mod manual;
mod many_jobs;
mod names;
mod one_node;
mod places;
mod replay;
mod sandbox;
mod sources;
mod speed;
#[cfg(unix)]
mod ssh;
mod stranger;
mod strangers;
#[cfg(linux)]
mod stuck;
mod upgrades;
mod versions;

#[cfg(linux)]
mod native {
    mod consent;
}
mod saved {
    mod records;
    mod settings;
}
