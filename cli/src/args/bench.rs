//! Arguments of the command `essaim bench`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::Run;
use super::values::latency;

/// Measure how much faster programs run on more cores or machines.
///
/// essaim starts one process per core, each of which stands for a machine. They run test programs
/// with known results, and essaim checks every result. For comparison, a single process without
/// essaim does the same work on as many threads.
///
/// The table shows the speed-up over one core, and the efficiency: the time of the single process,
/// divided by essaim's. If other programs seem to have disturbed the measurement, essaim says so,
/// and leaves out impossible figures.
#[derive(Debug, Args)]
#[command(
    subcommand_precedence_over_arg = true,
    override_usage = "essaim bench [OPTIONS] [WORK]...\n       \
                      essaim bench [OPTIONS] run PROGRAM ...",
    after_help = "\
Examples:
  essaim bench                               run all test programs
  essaim bench primes wordcount --html report.html
  essaim bench --on 1,4 run my.wasm big.txt  measure your own program
  essaim bench --peers run my.wasm big.txt   the same with your other machines"
)]
pub struct Bench {
    /// Test programs to run, such as `primes` [default: all]
    #[arg(value_name = "WORK", value_parser = essaim_bench::workloads::parse_name)]
    pub suite: Vec<String>,
    /// List the test programs, without running them
    #[arg(long)]
    pub list: bool,
    /// Measure with 0, 1, 2, 4 … other machines of the swarm
    ///
    /// Prints the speed-up, what limits the job, the speed and the link of each machine, and the
    /// size from which on a job gains from them. The default test program is then `n-body`. As with
    /// `essaim run`, the other machines see the program and its input. Each measurement begins with
    /// a round that is not counted. There is no report as CSV or HTML, and no simulation.
    #[arg(long = "peers")]
    #[arg(conflicts_with_all = ["list", "strong", "simulate", "latency", "csv", "html"])]
    pub with_peers: bool,
    /// Use these numbers of cores or machines, such as 1,4,8 [default: 1, 2, 4 … up to all]
    #[arg(long = "on", value_name = "CORES", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=64))]
    pub on: Vec<u16>,
    /// Repeat each measurement N times, and show the median
    #[arg(long, value_name = "N", default_value = "5")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=99))]
    pub rounds: u8,
    /// Multiply the amount of work by FACTOR, such as 0.1 for a quick measurement
    #[arg(long, value_name = "FACTOR", default_value = "1", value_parser = scale)]
    pub scale: f64,
    /// Skip the measurements in which the amount of work grows with the number of cores
    ///
    /// The remaining measurements show strong scaling: the same work on more cores. The skipped
    /// ones show weak scaling.
    #[arg(long, hide_short_help = true)]
    pub strong: bool,
    /// Also predict, by simulation, how fast N machines would be
    ///
    /// Each has one core, as fast as one of this machine. The prediction leaves out compiling the
    /// program, and sending the program, inputs and outputs.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub simulate: Option<u16>,
    /// Set the network delay between two machines in the simulation (see --simulate)
    #[arg(long, value_name = "TIME", default_value = "20ms", value_parser = latency)]
    #[arg(requires = "simulate", hide_short_help = true)]
    pub latency: Duration,
    /// Also write the results to FILE as CSV, for a spreadsheet
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub csv: Option<PathBuf>,
    /// Also write the results as a web page with charts
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Program to measure instead of the built-in test programs.
    #[command(subcommand)]
    pub own: Option<Own>,
}

/// Subcommand that measures a program of the user instead of the built-in test programs.
#[derive(Debug, Subcommand)]
pub enum Own {
    /// Measure your own program, with the same options as for `essaim run`
    Run(Box<Run>),
}

fn scale(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(scale) if (0.001..=1_000.0).contains(&scale) => Ok(scale),
        _ => Err("the factor must be between 0.001 and 1000".to_owned()),
    }
}
