//! Delay line between two tap devices. Many kernels lack `netem`, so threads delay the frames.

use std::ffi::c_short;
use std::fs::File;
use std::io::{Read, Write};
use std::sync::{Arc, mpsc};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use crate::namespace::Namespace;

/// Maximum number of frames on their way in one direction.
const FRAMES: usize = 4_096;
/// Maximum size of an Ethernet frame in bytes.
const FRAME_BYTES: usize = 1_600;
/// Request that attaches a file to a new device, from `linux/if_tun.h`.
const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
/// Flags for a device of plain Ethernet frames: `IFF_TAP` and `IFF_NO_PI`.
const PLAIN_TAP: c_short = 0x0002 | 0x1000;

/// The kernel's `struct ifreq`, with the member for flags.
#[repr(C)]
struct Request {
    name: [u8; 16],
    flags: c_short,
    unused: [u8; 22],
}

/// Creates two devices, each of which receives what the other one sends, `delay` later. The line's
/// threads end when the devices are deleted.
pub fn connect(ends: [(&Namespace, &str); 2], delay: Duration) {
    let [one, other] = ends.map(|(namespace, name)| Arc::new(namespace.run(|| tap(name))));
    forward(Arc::clone(&one), Arc::clone(&other), delay);
    forward(other, one, delay);
}

/// Creates a tap device in the calling thread's namespace.
#[allow(unsafe_code, reason = "only an ioctl creates a tap device")]
fn tap(name: &str) -> File {
    let file = File::options().read(true).write(true).open("/dev/net/tun").unwrap();
    let mut request = Request { name: [0; 16], flags: PLAIN_TAP, unused: [0; 22] };
    request.name[..name.len()].copy_from_slice(name.as_bytes());
    // SAFETY: `TUNSETIFF` reads and writes one `struct ifreq`, which has the layout of `Request`.
    unsafe { ioctl(&file, Updater::<TUNSETIFF, Request>::new(&mut request)) }.unwrap();
    file
}

fn forward(from: Arc<File>, to: Arc<File>, delay: Duration) {
    let (sender, frames) = mpsc::sync_channel(FRAMES);
    spawn(move || {
        let mut frame = [0; FRAME_BYTES];
        while let Ok(len) = from.as_ref().read(&mut frame) {
            // A full line loses frames.
            let _ = sender.try_send((Instant::now() + delay, frame[..len].to_vec()));
        }
    });
    spawn(move || {
        for (due, frame) in frames {
            sleep(due.saturating_duration_since(Instant::now()));
            // So does a device that is down.
            let _ = to.as_ref().write(&frame);
        }
    });
}
