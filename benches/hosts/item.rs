//! Unit of work in the lab. All systems run this code: essaim as WebAssembly, its rivals natively.

/// Number of steps per item, which take about a millisecond.
const STEPS: u32 = 500_000;

/// Returns the next number of the generator xorshift64 (Marsaglia, 2003).
fn step(mut x: u64) -> u64 {
    x ^= x << 13;
    x ^= x >> 7;
    x ^ (x << 17)
}

/// Computes an item, and returns its line of output.
pub fn compute(item: u64, padding: usize) -> Vec<u8> {
    line(item, (0..STEPS).fold(item + 1, |x, _| step(x)), padding)
}

/// Returns a line with an item, a value and `padding` random letters.
pub fn line(item: u64, mut value: u64, padding: usize) -> Vec<u8> {
    let mut line = format!("{item} {value} ").into_bytes();
    for _ in 0..padding {
        value = step(value);
        line.push(b'?' + (value >> 58) as u8);
    }
    line.push(b'\n');
    line
}
