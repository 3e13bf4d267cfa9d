//! Functions of WASI preview 1 for what surrounds a program: its arguments, its environment
//! variables, the time and random numbers. They reveal nothing about this machine.

#![allow(missing_docs, reason = "WASI defines these functions")]

use crate::clock::{self, STEP};
use crate::errno::{self, Answer, attempt};
use crate::guest::Guest;
use crate::memory::Memory;

/// Maximum number of random bytes per call. It bounds the work between two checks of the limits.
const RANDOM_BYTES: u32 = 64 << 20;

pub fn args_get(memory: &mut impl Memory, guest: &mut Guest, list: u32, buffer: u32) -> Answer {
    guest.arguments.write(memory, list, buffer)
}

pub fn args_sizes_get(
    memory: &mut impl Memory,
    guest: &mut Guest,
    count: u32,
    bytes: u32,
) -> Answer {
    guest.arguments.write_sizes(memory, count, bytes)
}

pub fn environ_get(memory: &mut impl Memory, guest: &mut Guest, list: u32, buffer: u32) -> Answer {
    guest.environment.write(memory, list, buffer)
}

pub fn environ_sizes_get(
    memory: &mut impl Memory,
    guest: &mut Guest,
    count: u32,
    bytes: u32,
) -> Answer {
    guest.environment.write_sizes(memory, count, bytes)
}

pub fn clock_res_get(memory: &mut impl Memory, _: &mut Guest, clock: u32, result: u32) -> Answer {
    attempt!(clock::check(clock));
    memory.write(result, &STEP.to_le_bytes()).map(Ok)
}

pub fn clock_time_get(
    memory: &mut impl Memory,
    guest: &mut Guest,
    clock: u32,
    _precision: u64,
    result: u32,
) -> Answer {
    guest.clock.advance(STEP);
    let now = attempt!(guest.clock.read(clock));
    memory.write(result, &now.to_le_bytes()).map(Ok)
}

pub fn random_get(memory: &mut impl Memory, guest: &mut Guest, buffer: u32, len: u32) -> Answer {
    if len > RANDOM_BYTES {
        return Ok(Err(errno::INVAL));
    }
    let fill = |into: &mut [u8]| {
        guest.fill_random(into);
        Ok(Ok(into.len()))
    };
    Ok(memory.fill(buffer, len, fill)?.map(drop))
}

/// Does nothing, as a program has no other threads.
pub fn sched_yield(_: &mut impl Memory, _: &mut Guest) -> Answer {
    Ok(Ok(()))
}
