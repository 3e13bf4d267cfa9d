//! Implementation of the WASI function `poll_oneoff` that never waits. Streams are always ready,
//! and if only clocks are subscribed, time jumps to the earliest. The layouts are those of WASI
//! preview 1 (`wasi_snapshot_preview1.witx`: `subscription` 48 bytes, `event` 32 bytes).

#![allow(missing_docs, reason = "WASI defines these functions")]

use crate::clock::{MONOTONIC, REALTIME};
use crate::errno::{self, Answer};
use crate::error::Breach;
use crate::guest::Guest;
use crate::memory::Memory;

const SUBSCRIPTION_BYTES: u32 = 48;
const EVENT_BYTES: u32 = 32;
/// Maximum number of subscriptions in one call of `poll_oneoff`. It bounds the time between two
/// checks of the limits.
const SUBSCRIPTIONS: u32 = 4096;

const FLAG_ABSOLUTE: u16 = 1;

/// Event awaited by a program with `poll_oneoff`.
enum Wanted {
    /// Clock event that occurs after this number of nanoseconds.
    Clock(u64),
    /// Stream that a program wants to read or write. The error number is 0 for an existing stream.
    Stream { errno: i32 },
    /// Invalid event: an unsupported clock or an unknown kind of event.
    Invalid,
}

pub fn poll_oneoff(
    memory: &mut impl Memory,
    guest: &mut Guest,
    subscriptions: u32,
    events: u32,
    count: u32,
    written: u32,
) -> Answer {
    if count == 0 || count > SUBSCRIPTIONS {
        return Ok(Err(errno::INVAL));
    }
    let mut sleep = u64::MAX;
    for number in 0..count {
        match wanted(memory, guest, subscriptions, number)?.2 {
            Wanted::Clock(nanos) => sleep = sleep.min(nanos),
            Wanted::Stream { .. } => sleep = 0,
            Wanted::Invalid => return Ok(Err(errno::INVAL)),
        }
    }
    let mut ready = 0;
    for number in 0..count {
        let (userdata, kind, wanted) = wanted(memory, guest, subscriptions, number)?;
        let (errno, nbytes) = match wanted {
            Wanted::Clock(nanos) if nanos > sleep => continue,
            Wanted::Clock(_) | Wanted::Invalid => (errno::SUCCESS, 0u64),
            Wanted::Stream { errno } => (errno, 1),
        };
        let mut event = [0; EVENT_BYTES as usize];
        event[..8].copy_from_slice(&userdata.to_le_bytes());
        event[8..10].copy_from_slice(&(errno as u16).to_le_bytes());
        event[10] = kind;
        event[16..24].copy_from_slice(&nbytes.to_le_bytes());
        memory.write(events.wrapping_add(ready * EVENT_BYTES), &event)?;
        ready += 1;
    }
    guest.clock.advance(sleep);
    memory.write(written, &ready.to_le_bytes()).map(Ok)
}

/// Decodes a subscription of `poll_oneoff` into its user data, event type and event.
fn wanted(
    memory: &impl Memory,
    guest: &Guest,
    list: u32,
    number: u32,
) -> Result<(u64, u8, Wanted), Breach> {
    let at = list.wrapping_add(number * SUBSCRIPTION_BYTES);
    let field = |offset| at.wrapping_add(offset);
    let userdata = u64::from_le_bytes(memory.read(at)?);
    let kind = memory.read::<1>(field(8))?[0];
    let what = memory.u32(field(16))?;
    let wanted = match kind {
        0 => {
            let timeout = u64::from_le_bytes(memory.read(field(24))?);
            let absolute = u16::from_le_bytes(memory.read(field(40))?) & FLAG_ABSOLUTE != 0;
            match what {
                REALTIME | MONOTONIC if !absolute => Wanted::Clock(timeout),
                REALTIME => Wanted::Clock(timeout.saturating_sub(guest.clock.read_wall())),
                MONOTONIC => Wanted::Clock(timeout.saturating_sub(guest.clock.monotonic())),
                _ => Wanted::Invalid,
            }
        }
        1 | 2 => {
            let open = guest.files.get(what);
            let can = open.is_ok_and(|open| if kind == 1 { open.read } else { open.write });
            Wanted::Stream { errno: if can { errno::SUCCESS } else { errno::BADF } }
        }
        _ => Wanted::Invalid,
    };
    Ok((userdata, kind, wanted))
}
