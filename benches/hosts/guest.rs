//! Program that essaim runs in the lab: `guest PADDING`. The input is a range `A..B` of items, or
//! lines that each begin with an item. The output has a line per item.

use std::io::{BufWriter, Write, read_to_string, stdin, stdout};

mod item;

fn main() {
    let padding: usize = std::env::args().nth(1).unwrap().parse().unwrap();
    let input = read_to_string(stdin()).unwrap();
    let items: Vec<u64> = match input.trim().split_once("..") {
        Some((from, to)) => (from.parse().unwrap()..to.parse().unwrap()).collect(),
        None => {
            input.lines().map(|line| line.split(' ').next().unwrap().parse().unwrap()).collect()
        }
    };
    let mut output = BufWriter::new(stdout());
    for item in items {
        output.write_all(&item::compute(item, padding)).unwrap();
    }
    output.flush().unwrap();
}
