//! Library for job authors: turns Rust functions into a program that a swarm can run.
//!
//! # A first job in five minutes
//! `essaim new primes` creates a folder with a complete job, including a copy of this crate. Its
//! `src/main.rs` contains:
//!
//! ```
//! use std::ops::Range;
//!
//! essaim_guest::main!(map: count, reduce: total);
//!
//! fn count(range: Range<u64>) -> u64 {
//!     range.filter(|&n| n > 1 && (2..).take_while(|d| d * d <= n).all(|d| !n.is_multiple_of(d))).count() as u64
//! }
//!
//! fn total(parts: impl Iterator<Item = u64>) -> u64 {
//!     parts.sum()
//! }
//!
//! // In a test:
//! assert_eq!(essaim_guest::testing::run_chunks(&job(), ["0..10", "10..20"]).unwrap(), b"8\n");
//! ```
//!
//! The input, here a range of integers, is divided into *chunks*. The swarm calls `count` once per
//! chunk, on any machine, and `total` once, over all counts. Run the job on this machine first,
//! then on every core of the swarm:
//!
//! ```text
//! echo 0..1000 | cargo run
//! essaim run . 0..10_000_000
//! ```
//!
//! A job that works line by line can be even shorter. Its `main` has one line:
//!
//! ```no_run
//! essaim_guest::map_lines(|line| line.to_uppercase());
//! ```
//!
//! # Roles of a program
//! [`main!`] takes up to four functions, in this order. Only `map` is required.
//!
//! | role | argument | return value | runs |
//! | --- | --- | --- | --- |
//! | `split` | the whole input | anything that iterates over chunks | once, on the author's machine |
//! | `map` | one chunk | an output `O` | once per chunk, on any machine |
//! | `combine` | `impl Iterator<Item = O>` over some consecutive outputs | one `O` that replaces them | on any machine, also over outputs of `combine` |
//! | `reduce` | `impl Iterator<Item = O>` over all outputs, in order | the result, which is printed | once, on the author's machine |
//!
//! - Without `split`, the author's node divides the input into lines, ranges or values; see
//!   `essaim help run`.
//! - Without `combine` and `reduce`, the outputs are printed in the order of the chunks.
//! - With `combine` but without `reduce`, the last call of `combine` covers all outputs, and its
//!   return value is printed.
//!
//! `combine` relieves the author's machine, which otherwise reduces all outputs alone. Provide it
//! if the combination of two outputs is shorter than both together. The node uses it for large
//! reductions, or with `--reduce=tree`. `reduce` then receives a mixture of combined outputs and
//! single ones. `combine` must be associative, and must accept an empty iterator; [`testing`]
//! checks that it is associative.
//!
//! Every function may return a `Result`, with any error type that implements `Display`. An error
//! ends the program with status 1, and its text is shown to the person who runs the job.
//!
//! ```
//! essaim_guest::main! {
//!     split: |text: String| text.split("\n\n").map(str::to_owned).collect::<Vec<_>>(),
//!     map: longest,
//!     combine: |parts| parts.max().unwrap_or(0),
//! }
//!
//! /// Returns the length of the longest line in a paragraph.
//! fn longest(paragraph: String) -> Result<usize, String> {
//!     if paragraph.len() > 1 << 20 {
//!         return Err(format!("a paragraph has {} bytes, more than 1 MiB", paragraph.len()));
//!     }
//!     Ok(paragraph.lines().map(str::len).max().unwrap_or(0))
//! }
//!
//! assert_eq!(essaim_guest::testing::run(&job(), "one\nthree\n\nfour").unwrap(), b"5\n");
//! ```
//!
//! A `map` that runs for a long time can report its progress with [`progress()`].
//!
//! # Form of a chunk
//! The type of the function's argument decides how the bytes of a chunk (or of the whole input, for
//! `split`) are read. The first row that applies to the type is used.
//!
//! | argument type | chunk | value |
//! | --- | --- | --- |
//! | `String`, [`Bytes`] | any | the chunk itself, including its newline; a `String` must be UTF-8 |
//! | `()` | any | `()` |
//! | `Option<T>` | empty, or a `T` | `None`, or `Some` |
//! | a newtype around `T` | a `T` | the newtype |
//! | integers, `f64`, `bool`, `char` | `42` | the value, as parsed by `str::parse` (a `char` may also be JSON) |
//! | `Range` of integers | `10..20`, `0..1_000` | the range |
//! | a tuple, struct or `Vec` | at least two values, separated by TABs | the values, each read by these rules, in order |
//! | an enum | a word | the variant with that name |
//! | any of the above, or a map | JSON | the value, as read by `serde_json` |
//!
//! - White space around a chunk is ignored, except for `String` and [`Bytes`].
//! - `essaim run . ::: 1 2 ::: a b` makes chunks of TAB-separated values, which suit a function such
//!   as `fn f((n, word): (u64, String))`.
//! - A type that accepts any value (`serde_json::Value`) is read from JSON if the chunk is JSON, and
//!   is a string otherwise.
//! - serde reads a `Vec<u8>` as a list of numbers. Use [`Bytes`] for bytes.
//! - If the program has a `split`, the values that `split` returns are the arguments of `map`. They
//!   may have any type that serde can write and read.
//!
//! A chunk that does not have the expected form ends the program with status 2 and a message that
//! names the expected type.
//!
//! # Form of the output
//! `String` and [`Bytes`] are printed unchanged. `()` and `None` print nothing. `Some` and newtypes
//! print their content. Every other value is printed as one line of JSON, so a number is one line.
//!
//! # Random numbers and time
//! The output of a chunk must not depend on the machine that runs it. Therefore, random numbers and
//! the clock come from the job's seed, which is new in each run. `essaim run --seed 42` repeats a run.
//!
//! - Random numbers depend only on the seed and on the number of the chunk. This includes the
//!   order of a `HashMap`.
//! - The clock starts at the time of the job's submission, or with `--seed 42` in the year 2020. It
//!   advances only when the program reads it or sleeps. Sleeping takes no real time.
//! - Without `--seed`, later jobs do not reuse a chunk that has read random numbers or the date. A
//!   `BTreeMap`, or a `HashMap` with a fixed hasher, reads none.
//!
//! # Speed
//! Most programs take 1.0 to 1.7 times as long as native code. These changes helped in benchmarks:
//!
//! | slow | fast | time |
//! | --- | --- | --- |
//! | an index such as `a[i * n + j]` in an inner loop | slices and iterators: `for (sum, x) in sums.iter_mut().zip(row)` | 48 → 23 ms |
//! | `u64` for counters and coordinates that become an `f64` | `u32` | 107 → 51 ms |
//! | an inner loop in a long function | a function of its own for the loop | 107 → 50 ms |
//!
//! - `essaim run FOLDER` compiles a program with vector instructions (SIMD). With them, a product of
//!   matrices takes a third to a half of the time. `essaim run --no-simd FOLDER` shows the
//!   difference.
//! - If you compile by yourself, set the same flags: `RUSTFLAGS="-Ctarget-feature=+simd128
//!   -Cllvm-args=-force-vector-interleave=4" cargo build --release --target wasm32-wasip1`.
//! - With `lto = "off"` in the profile of your `Cargo.toml`, loops over numbers can take three times
//!   as long. The default is fast, and so is `codegen-units = 1`.
//!
//! # What happens underneath
//! The program is an ordinary WASI command: it reads standard input, writes standard output, and
//! finds `ESSAIM_ROLE` (`split`, `map`, `combine` or `reduce`) and `ESSAIM_CHUNK` (the chunk's
//! number) in its environment.
//!
//! - A stream of several inputs or outputs consists of *frames*: a length (32 bits, little-endian),
//!   then that number of bytes.
//! - Values between the roles are encoded with postcard. This excludes `serde_json::Value` and
//!   untagged enums.
//! - The custom section `essaim` of the WebAssembly module names the roles besides `map`, so that a
//!   node knows them without running the program.
//! - Without `ESSAIM_ROLE`, as when started by hand, the program runs the whole job in one process.
//! - A call out of the sandbox costs as much as a thousand instructions, so input and output are
//!   buffered. Use [`stdout`] if you print by yourself.

#![warn(missing_docs)]

mod chunk_index;
pub mod codec;
mod failure;
mod input;
mod job;
mod output;
mod parts;
mod progress;
mod roles;
mod stdin;
mod step;
pub mod testing;

pub use chunk_index::chunk;
pub use job::Job;
pub use output::stdout;
pub use parts::Parts;
pub use progress::progress;
pub use roles::map_lines;
#[doc(no_inline)]
pub use serde_bytes::ByteBuf as Bytes;

/// Internal items used by the macro [`main!`]. They are not a public interface.
#[doc(hidden)]
pub mod expanded {
    pub use crate::job::JobBuilder;
    pub use crate::step::{IntoFallible, Step};

    /// Converts `text` to an array of its `N` bytes.
    #[must_use]
    pub const fn bytes<const N: usize>(text: &str) -> [u8; N] {
        let mut bytes = [0; N];
        bytes.copy_from_slice(text.as_bytes());
        bytes
    }
}

/// Defines the `main` function of a program from the job's functions, such as `map` and `reduce`.
/// The roles of these functions are `split`, `map`, `combine` and `reduce`, in this order. Only
/// `map` is required.
///
/// The [crate documentation](crate) describes the argument and the return value of each role. A
/// role is a function, or a closure that captures nothing. The macro also defines `fn job()`, for
/// [`testing`], and writes the names of the roles into the WebAssembly module.
///
/// ```
/// use essaim_guest::Bytes;
///
/// essaim_guest::main! {
///     map: |text: Bytes| text.split(|&byte| byte == b'\n').map(<[u8]>::len).max(),
///     reduce: |longest| longest.flatten().max(),
/// }
/// ```
#[macro_export]
macro_rules! main {
    (
        $(split: $split:expr,)?
        map: $map:expr
        $(, combine: $combine:expr)?
        $(, reduce: $reduce:expr)?
        $(,)?
    ) => {
        #[cfg(target_family = "wasm")]
        const _: () = {
            const ROLES: &str = concat!(
                $($crate::role_name!("split " $split),)?
                $($crate::role_name!("combine reduce " $combine),)?
                $($crate::role_name!("reduce " $reduce),)?
            );
            #[used]
            #[unsafe(link_section = "essaim")]
            static SECTION: [u8; ROLES.len()] = $crate::expanded::bytes(ROLES);
        };

        /// Returns the job that this program runs.
        pub(crate) fn job() -> $crate::Job {
            #[allow(unused_imports, reason = "unused if all roles return a Result")]
            use $crate::expanded::{IntoFallible as _, JobBuilder, Step};
            let builder = JobBuilder::new(Step::new($map).into_fallible());
            $(let builder = builder.split(Step::new($split).into_fallible());)?
            $(let builder = { let step = builder.step($combine); builder.combine(step.into_fallible()) };)?
            $(let builder = { let step = builder.step($reduce); builder.reduce(step.into_fallible()) };)?
            builder.build()
        }

        fn main() {
            job().run();
        }
    };
}

/// Expands to the name of a role, such as `map`, if the job has a function for that role.
#[doc(hidden)]
#[macro_export]
macro_rules! role_name {
    ($name:literal $function:expr) => {
        $name
    };
}
