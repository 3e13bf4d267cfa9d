//! Tests of chosen worlds in the simulator. The test `sim` draws its worlds at random.

mod forecast;
mod lines;
mod long_work;
mod modes;
mod newcomers;
