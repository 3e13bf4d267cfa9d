//! Arguments of the command `essaim spread`.

use std::ffi::OsString;

use clap::Args;

use super::ThisMachine;

const EXAMPLES: &str = "\
Examples:
  essaim spread -S n1,n2 make -j 32 check
  essaim spread -S n1,n2 ninja -j 32
  essaim spread -S n1,n2 cargo build -j 32";

const TOPICS: &str = "\
What is sent: Compilers, and programs that have proved slow in this build or an
earlier one, such as tests. They run here while a core is free. Shells, short
tools, servers, and programs that read a terminal or a pipe always stay here.

How many at once: Give -j several times the cores of all machines. A high number
does not overload this one.

Exit status: That of the command; 125 if essaim cannot follow it, 126 or 127 if
it cannot be started, and 2 if the command line is wrong.";

/// Run a build here, and its compilers and tests on all your machines.
///
/// The command runs unchanged: make, Ninja, cargo, or any other. essaim follows the processes that it
/// starts, and sends the slow ones to the hosts of -S, or to your private swarm. Each prints, writes
/// its files and ends as it would here. The hosts need none of your software.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "essaim spread [OPTIONS] COMMAND...",
    after_help = EXAMPLES,
    after_long_help = format!("{EXAMPLES}\n\n{TOPICS}"),
    mut_arg("native", |native| native.hide(true)),
    mut_arg("lend", |lend| lend.hide(true)),
    mut_arg("sandbox", |sandbox| sandbox.hide(true))
)]
pub struct Spread {
    /// Always send the program or script NAME (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub always: Vec<OsString>,
    /// Never send the program or script NAME (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub never: Vec<OsString>,
    /// Let other machines read and change PATH, too (can be repeated)
    #[arg(long, value_name = "PATH")]
    pub serve: Vec<String>,
    /// Give other machines the secret variable NAME, too (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub env: Vec<String>,
    #[command(flatten)]
    pub machine: ThisMachine,
    /// Command of the build, with its arguments
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}
