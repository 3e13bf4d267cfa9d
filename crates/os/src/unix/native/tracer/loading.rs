//! Beginning of a program. The kernel has started the program's loader, as if that were the program. Before its first
//! instruction, the tracer lets the process map the executable, and describes that on the stack, as the kernel does for a loader
//! (`fs/binfmt_elf.c`). So any loader will do, and the command line stays as it is.

use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use rustix::io::{Errno, Result};
use rustix::param::page_size;

use super::buffer;
use super::tracee::{self, CALL_INSTRUCTION, Event, MACHINE, PATH_BYTES, Registers, Tracee};

/// Beginning of an executable with 64 bits and the little-endian order of bytes.
const MAGIC: &[u8] = b"\x7fELF\x02\x01";
/// Lengths of its header, and of the description of a segment, in bytes (elf(5)).
const HEADER_BYTES: usize = 64;
const SEGMENT_BYTES: usize = 56;
/// Upper bound of the addresses and lengths in an executable, so that no sum of them overflows.
const ADDRESSES: u64 = 1 << 56;
/// Maximum number of the facts that the kernel gives to a program (its auxiliary vector).
const FACTS: u64 = 64;

/// Program that a process runs.
#[derive(Debug)]
pub(super) struct Image {
    /// Path of its executable, without links.
    pub(super) program: PathBuf,
    /// Address of the [buffer].
    pub(super) buffer: u64,
}

/// Program that a process is about to become.
#[derive(Debug)]
pub(super) struct Start {
    /// Path of its executable, without links.
    pub(super) program: PathBuf,
    /// Path by which it was started.
    pub(super) name: Vec<u8>,
    /// Executable that the kernel does not map, because it needs a loader.
    pub(super) loaded: Option<Loaded>,
}

#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) place: PathBuf,
    pub(super) executable: Executable,
    /// Address of the first instruction in the file of the loader.
    pub(super) loader_entry: u64,
}

/// Headers of an executable.
#[derive(Debug)]
pub(super) struct Executable {
    /// True if it runs at any address.
    is_movable: bool,
    pub(super) entry: u64,
    /// Position of the descriptions of the segments in the file.
    segments_at: u64,
    segments: Vec<Segment>,
}

#[derive(Debug)]
struct Segment {
    kind: u32,
    flags: u32,
    offset: u64,
    address: u64,
    file_bytes: u64,
    memory_bytes: u64,
    alignment: u64,
}

/// Returns the little-endian number in `len` bytes from the position `at` on.
fn number(bytes: &[u8], at: usize, len: usize) -> u64 {
    bytes[at..at + len].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

impl Executable {
    /// Reads the headers. Fails unless the file is an executable for this processor.
    pub(super) fn read(file: &File) -> Result<Executable> {
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, 0).map_err(|_| Errno::NOEXEC)?;
        if !header.starts_with(MAGIC) || number(&header, 18, 2) != MACHINE.into() {
            return Err(Errno::NOEXEC);
        }
        let segments_at = number(&header, 32, 8);
        let mut table = vec![0; number(&header, 56, 2) as usize * SEGMENT_BYTES];
        file.read_exact_at(&mut table, segments_at).map_err(|_| Errno::NOEXEC)?;
        let segment = |bytes: &[u8]| Segment {
            kind: number(bytes, 0, 4) as u32,
            flags: number(bytes, 4, 4) as u32,
            offset: number(bytes, 8, 8) % ADDRESSES,
            address: number(bytes, 16, 8) % ADDRESSES,
            file_bytes: number(bytes, 32, 8) % ADDRESSES,
            memory_bytes: number(bytes, 40, 8) % ADDRESSES,
            alignment: number(bytes, 48, 8) % ADDRESSES,
        };
        Ok(Executable {
            is_movable: number(&header, 16, 2) == libc::ET_DYN.into(),
            entry: number(&header, 24, 8) % ADDRESSES,
            segments_at,
            segments: table.chunks(SEGMENT_BYTES).map(segment).collect(),
        })
    }

    fn segments(&self, kind: u32) -> impl Iterator<Item = &Segment> + Clone {
        self.segments.iter().filter(move |segment| segment.kind == kind)
    }

    /// Returns the path of the loader that the executable in a file needs.
    pub(super) fn loader(&self, file: &File) -> Result<Option<Vec<u8>>> {
        let Some(segment) = self.segments(libc::PT_INTERP).next() else { return Ok(None) };
        let mut path = vec![0; (segment.file_bytes as usize).min(PATH_BYTES)];
        file.read_exact_at(&mut path, segment.offset).map_err(|_| Errno::NOEXEC)?;
        Ok(path.split(|byte| *byte == 0).next().map(<[u8]>::to_vec))
    }

    /// Returns the address of the descriptions of the segments.
    fn address_of_segments(&self) -> u64 {
        let has_them = |segment: &&Segment| {
            (segment.offset..segment.offset + segment.file_bytes).contains(&self.segments_at)
        };
        let segment = self.segments(libc::PT_LOAD).find(has_them);
        segment.map_or(0, |segment| segment.address + (self.segments_at - segment.offset))
    }
}

/// Process that makes calls for the tracer. It has one thread, and has not run its first instruction.
struct Puppet<'a> {
    tracee: Tracee,
    registers: Registers,
    /// Event that has come instead of a call's end: the process has ended, or is to be suspended.
    interruption: &'a mut Option<Event>,
}

impl Puppet<'_> {
    /// Lets the process go on until a call begins or ends.
    fn step(tracee: Tracee, interruption: &mut Option<Event>) -> Result<()> {
        loop {
            tracee.resume_to_call()?;
            match tracee::wait(tracee.0, 0)?.ok_or(Errno::CHILD)?.1 {
                Event::AtCall => return Ok(()),
                end @ Event::Ended(_) => {
                    *interruption = Some(end);
                    return Err(Errno::SRCH);
                }
                stop @ Event::Signal(libc::SIGSTOP) => *interruption = Some(stop),
                // No other signal comes while all are blocked, except for a fault.
                Event::Signal(_) => return Err(Errno::FAULT),
                Event::Awake => *interruption = None,
                _ => {}
            }
        }
    }

    fn call(&mut self, number: i64, given: &[u64]) -> Result<u64> {
        let mut arguments = [0; 6];
        arguments[..given.len()].copy_from_slice(given);
        let mut registers = self.registers;
        registers.set_arguments(arguments);
        registers.set_next_call(number);
        self.tracee.set_registers(registers)?;
        Puppet::step(self.tracee, self.interruption)?;
        Puppet::step(self.tracee, self.interruption)?;
        self.tracee.registers()?.result()
    }

    /// Maps memory: a part of an open file, or else zeros. The kernel chooses the address if there is none.
    fn map(
        &mut self,
        at: Option<u64>,
        len: u64,
        rights: i32,
        part: Option<(u64, u64)>,
    ) -> Result<u64> {
        let fixed = if at.is_some() { libc::MAP_FIXED } else { libc::MAP_NORESERVE };
        let flags =
            libc::MAP_PRIVATE | fixed | if part.is_some() { 0 } else { libc::MAP_ANONYMOUS };
        let (file, offset) = part.unwrap_or((u64::MAX, 0));
        self.call(
            libc::SYS_mmap,
            &[at.unwrap_or(0), len, rights as u64, flags as u64, file, offset],
        )
    }

    /// Maps the executable in an open file, and returns the distance by which it has moved.
    fn map_executable(&mut self, executable: &Executable, file: u64) -> Result<u64> {
        let page = page_size() as u64;
        let segments = executable.segments(libc::PT_LOAD);
        let mut moved = 0;
        if executable.is_movable {
            let end = segments.clone().map(|segment| segment.address + segment.memory_bytes).max();
            let alignments = segments.clone().map(|segment| segment.alignment);
            let alignment = alignments.filter(|bytes| bytes.is_power_of_two()).fold(page, u64::max);
            let len = end.ok_or(Errno::NOEXEC)? + alignment - page;
            moved = self.map(None, len, libc::PROT_NONE, None)?.next_multiple_of(alignment);
        }
        for segment in segments {
            let flags = [
                (libc::PF_R, libc::PROT_READ),
                (libc::PF_W, libc::PROT_WRITE),
                (libc::PF_X, libc::PROT_EXEC),
            ];
            let rights = flags
                .iter()
                .filter(|(flag, _)| segment.flags & flag != 0)
                .map(|(_, right)| right)
                .sum();
            let begin = moved + segment.address;
            let end_of_file = begin + segment.file_bytes;
            let mut next = begin - begin % page;
            if segment.file_bytes > 0 {
                let offset = segment.offset - segment.offset % page;
                self.map(Some(next), end_of_file - next, rights, Some((file, offset)))?;
                next = end_of_file.next_multiple_of(page);
            }
            let end = begin + segment.memory_bytes;
            if end > end_of_file && next > end_of_file && rights & libc::PROT_WRITE != 0 {
                self.tracee.write(end_of_file, &vec![0; (next - end_of_file) as usize])?;
            }
            if end > next {
                self.map(Some(next), end - next, rights, None)?;
            }
        }
        if executable.segments(libc::PT_GNU_STACK).any(|stack| stack.flags & libc::PF_X != 0) {
            let top = self.registers.stack() - self.registers.stack() % page;
            let rights =
                libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC | libc::PROT_GROWSDOWN;
            self.call(libc::SYS_mprotect, &[top, page, rights as u64])?;
        }
        Ok(moved)
    }

    /// Returns the kind, the value and the address of the value of each fact that the kernel has put on the stack.
    fn facts(&self) -> Result<Vec<[u64; 3]>> {
        let behind =
            |list: u64| Ok::<_, Errno>(list + 8 * (self.tracee.pointers(list)?.len() as u64 + 1));
        // The number of the arguments, their list, and that of the variables come first.
        let start = behind(behind(self.registers.stack() + 8)?)?;
        let mut facts = Vec::new();
        for at in (0..FACTS).map(|index| start + 16 * index) {
            let mut fact = [0; 16];
            self.tracee.read(at, &mut fact)?;
            match number(&fact, 0, 8) {
                libc::AT_NULL => break,
                kind => facts.push([kind, number(&fact, 8, 8), at + 8]),
            }
        }
        Ok(facts)
    }

    /// Gives the process all that the kernel has not, and returns the address of its buffer.
    fn complete(&mut self, Start { name, loaded, .. }: &Start) -> Result<u64> {
        let buffer = self.map(None, buffer::BYTES, libc::PROT_READ | libc::PROT_WRITE, None)?;
        let mut corrected = Vec::new();
        if let Some(Loaded { place, executable, loader_entry }) = loaded {
            self.tracee.write(buffer, &[place.as_os_str().as_bytes(), &[0]].concat())?;
            let file = self.call(libc::SYS_openat, &[libc::AT_FDCWD as u64, buffer])?;
            let moved = self.map_executable(executable, file)?;
            self.call(libc::SYS_close, &[file])?;
            corrected = vec![
                (libc::AT_PHDR, moved + executable.address_of_segments()),
                (libc::AT_PHNUM, executable.segments.len() as u64),
                (libc::AT_ENTRY, moved + executable.entry),
                (libc::AT_BASE, self.registers.instruction().wrapping_sub(*loader_entry)),
            ];
        }
        for [kind, value, address] in self.facts()? {
            if let Some((_, right)) = corrected.iter().find(|(other, _)| *other == kind) {
                self.tracee.write(address, &right.to_ne_bytes())?;
            } else if kind == libc::AT_EXECFN {
                self.tracee.write(value, &[&name[..], &[0]].concat())?;
                let last = name.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
                self.call(libc::SYS_prctl, &[libc::PR_SET_NAME as u64, value + last as u64])?;
            }
        }
        Ok(buffer)
    }
}

impl Start {
    /// Completes a process that has stopped at [`Event::Replaced`], and leaves it stopped. `interruption` gets an event that the
    /// caller has to handle.
    pub(super) fn complete(
        self,
        tracee: Tracee,
        interruption: &mut Option<Event>,
    ) -> Result<Image> {
        let blocked = tracee.swap_blocked_signals(u64::MAX)?;
        Puppet::step(tracee, interruption)?;
        let registers = tracee.registers()?;
        let code = tracee.swap_word(registers.instruction(), CALL_INSTRUCTION)?;
        let buffer = Puppet { tracee, registers, interruption }.complete(&self)?;
        tracee.swap_word(registers.instruction(), code)?;
        tracee.set_registers(registers)?;
        tracee.swap_blocked_signals(blocked)?;
        Ok(Image { program: self.program, buffer })
    }
}
