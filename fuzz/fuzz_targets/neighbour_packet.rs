#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| essaim_fuzz::targets::run("neighbour_packet", bytes));
