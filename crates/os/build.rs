//! Build script that sets `cfg(linux)` for the extras of Linux. With the variable
//! `ESSAIM_PLAIN_UNIX=1`, a build for Linux leaves them out, and runs the code that macOS runs.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-env-changed=ESSAIM_PLAIN_UNIX");
    println!("cargo::rustc-check-cfg=cfg(linux)");
    let is_plain = var("ESSAIM_PLAIN_UNIX").is_ok_and(|value| value == "1");
    if var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system == "linux") && !is_plain {
        println!("cargo::rustc-cfg=linux");
        println!("cargo::metadata=linux=1");
    }
}
