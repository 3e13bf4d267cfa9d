//! Build script that sets `cfg(linux)` for the tests that need Linux; see `crates/os/build.rs`.

fn main() {
    println!("cargo::rerun-if-env-changed=DEP_ESSAIM_OS_LINUX");
    println!("cargo::rustc-check-cfg=cfg(linux)");
    if std::env::var_os("DEP_ESSAIM_OS_LINUX").is_some() {
        println!("cargo::rustc-cfg=linux");
    }
}
