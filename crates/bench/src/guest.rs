//! Guest program of the benchmark suite, which runs in essaim's sandbox. Its argument names a
//! kernel, which reads its input from standard input. `cli/embedded` compiles this file.

use std::io::{Read, Write};

mod kernels;

fn main() -> Result<(), String> {
    let name = std::env::args().nth(1).unwrap_or_default();
    let mut input = Vec::new();
    let mut out = Vec::new();
    std::io::stdin().read_to_end(&mut input).map_err(|error| error.to_string())?;
    kernels::run(&name, &input, &mut out)?;
    std::io::stdout().write_all(&out).map_err(|error| error.to_string())
}
