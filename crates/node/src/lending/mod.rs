//! Lending: how many cores this node gives to the jobs of other people, to which jobs, and what it
//! keeps for their authors.

pub mod admission;
pub mod claims;
mod cpu_limits;
pub mod governor;
pub mod hours;
mod load;
pub mod people;
pub mod power;
pub mod remains;
pub mod safekeeping;
pub mod weights;
