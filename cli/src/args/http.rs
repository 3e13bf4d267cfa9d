//! Options of the HTTP server, and the options that its clients may give to a job.

use std::net::SocketAddr;

use clap::parser::ValueSource;
use clap::{Args, FromArgMatches};

use super::values::{http_address, http_host};
use super::{Run, TrustArg, command, trusts_all_by_default};
use crate::config::Config;
use crate::fail::Fail;
use crate::options::{InputOptions, OutputOptions, RunOptions};

/// Options of `essaim run` that a client of the API may use. The others name files on this machine,
/// or concern the command itself. A new option is refused until it is listed here.
const JOB_OPTIONS: [&str; 26] = [
    "per-file",
    "colsep",
    "max-args",
    "block",
    "lines",
    "records",
    "delimiter",
    "arg0",
    "env",
    "invoke",
    "strict",
    "timeout",
    "memory",
    "output",
    "fuel",
    "wall",
    "retries",
    "ok",
    "halt",
    "trust",
    "copies",
    "out-file",
    "collect",
    "no-reduce",
    "keep",
    "no-cache",
];

/// Options for the page and the API of a node.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Page and API")]
pub struct HttpArgs {
    /// Serve a web page and an HTTP API at IP:PORT [default: a free port on 127.0.0.1]
    ///
    /// ADDR can also be only a port on 127.0.0.1. Requests need a secret token. essaim prints the
    /// address of the page with this token, and `essaim open` opens it.
    #[arg(id = "http", long, value_name = "ADDR", value_parser = http_address)]
    #[arg(num_args = 0..=1, default_missing_value = "0")]
    pub address: Option<SocketAddr>,
    /// Also answer browsers that know this machine as HOST:PORT, for example through a tunnel
    ///
    /// Without this option, the address in the browser must be an IP address of this machine, or
    /// localhost, with the same port. The option can be repeated.
    #[arg(long = "http-host", value_name = "HOST", value_parser = http_host)]
    #[arg(hide_short_help = true)]
    pub hosts: Vec<String>,
}

/// Open the web page of a running node in your browser.
///
/// `essaim serve`, `essaim join --http` and `essaim run --http` have such a page. The command also
/// prints its address, which contains a secret token.
#[derive(Debug, Args)]
pub struct Open {
    /// Only print the address
    #[arg(long)]
    pub print: bool,
}

/// Parses the options that a client of the API gives to a job. The defaults are those of `essaim
/// run`, also from the settings file. The result has no program, no input and no data files.
///
/// # Errors
/// Returns an error if an option is wrong, or is not one of [`JOB_OPTIONS`].
pub fn job_options(words: &[String], is_private: bool) -> Result<RunOptions, Fail> {
    let all = command();
    let config =
        Config::read(&all).map_err(|error| Fail::new(error, "correct the settings file"))?;
    let allowed = || {
        format!("the options are --{}; `essaim help run` explains them", JOB_OPTIONS.join(", --"))
    };
    let mut parser = config
        .apply(all)
        .find_subcommand("run")
        .cloned()
        .unwrap_or_default()
        .disable_help_flag(true);
    let words = ["run", "program"].into_iter().chain(words.iter().map(String::as_str));
    let wrong = |error: clap::Error| {
        let text = error.to_string();
        Fail::new(
            text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default(),
            allowed(),
        )
    };
    let matches = parser.try_get_matches_from_mut(words).map_err(wrong)?;
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    for option in parser.get_arguments().filter(|option| is_given(option.get_id().as_str())) {
        match option.get_long() {
            Some(name) if JOB_OPTIONS.contains(&name) => {}
            Some(name) => {
                return Err(Fail::new(format!("the API does not accept --{name}"), allowed()));
            }
            None if option.get_id() == "program" => {}
            None => {
                return Err(Fail::new(
                    "`options` contains a word that belongs to no option",
                    allowed(),
                ));
            }
        }
    }
    let mut run = Run::from_arg_matches(&matches).map_err(wrong)?;
    if trusts_all_by_default(is_private, &config) && !is_given("trust") {
        run.checks.trust = TrustArg::Own;
    }
    let options = run.options();
    if options.out_files.iter().any(|file| file.destination.is_some()) {
        let hint = "leave out `FILE=`; the description of a chunk lists its files";
        return Err(Fail::new("the API writes no output files to this machine", hint));
    }
    // The settings file may contain options that a client must not give.
    let input = InputOptions { files_from: None, range: None, null: false, ..options.input };
    let (output, data) = (OutputOptions::default(), Vec::new());
    Ok(RunOptions {
        input,
        output,
        data,
        reduce: None,
        resume: false,
        detach: false,
        dry_run: false,
        ..options
    })
}
