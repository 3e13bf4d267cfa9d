//! Functions of WASI preview 1 for what surrounds a program: its arguments, its environment
//! variables, the time and random numbers. They reveal nothing about this machine.

use rand_chacha::rand_core::Rng;

use super::clock::STEP;
use super::errno::{self, Answer, attempt};
use super::guest::Guest;
use super::memory::Memory;

/// Maximum number of random bytes per call. It bounds the work between two checks of the limits.
const RANDOM_BYTES: u32 = 64 << 20;

pub(super) fn args_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    list: u32,
    buffer: u32,
) -> Answer {
    guest.arguments.write(memory, list, buffer)
}

pub(super) fn args_sizes_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    count: u32,
    bytes: u32,
) -> Answer {
    guest.arguments.write_sizes(memory, count, bytes)
}

pub(super) fn environ_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    list: u32,
    buffer: u32,
) -> Answer {
    guest.environment.write(memory, list, buffer)
}

pub(super) fn environ_sizes_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    count: u32,
    bytes: u32,
) -> Answer {
    guest.environment.write_sizes(memory, count, bytes)
}

pub(super) fn clock_res_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    clock: u32,
    result: u32,
) -> Answer {
    attempt!(guest.clock.time(clock));
    memory.write(result, &STEP.to_le_bytes()).map(Ok)
}

pub(super) fn clock_time_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    clock: u32,
    _precision: u64,
    result: u32,
) -> Answer {
    guest.clock.advance(STEP);
    let now = attempt!(guest.clock.time(clock));
    memory.write(result, &now.to_le_bytes()).map(Ok)
}

pub(super) fn random_get(
    memory: &mut Memory<'_>,
    guest: &mut Guest,
    buffer: u32,
    len: u32,
) -> Answer {
    if len > RANDOM_BYTES {
        return Ok(Err(errno::INVAL));
    }
    guest.random.fill_bytes(memory.slice(buffer, len)?);
    Ok(Ok(()))
}

/// Does nothing, as a program has no other threads.
pub(super) fn sched_yield(_: &mut Memory<'_>, _: &mut Guest) -> Answer {
    Ok(Ok(()))
}
