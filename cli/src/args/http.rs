//! Options of the HTTP server, and the options that its clients may give to a job.

use std::net::SocketAddr;

use clap::Args;
use clap::parser::ValueSource;

use super::command;
use super::convert::given;
use super::values::{http_address, http_host};
use crate::fail::Fail;
use essaim::run::{OPTIONS, Options};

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

/// Parses the words of the options that a client of the API gives to a job.
///
/// # Errors
/// Returns an error if an option is wrong, names a file on this machine, or concerns the command.
pub fn job_options(words: &[String]) -> Result<Options, Fail> {
    let wrong = |message: &str| {
        let names = OPTIONS.map(|(name, _)| name).join(", --");
        Fail::new(message, format!("the options are --{names}; `essaim help run` explains them"))
    };
    let run = command().find_subcommand("run").cloned();
    let mut parser = run.unwrap_or_default().disable_help_flag(true);
    let words = ["run", "program"].into_iter().chain(words.iter().map(String::as_str));
    let matches = parser.try_get_matches_from_mut(words).map_err(|error| {
        let text = error.to_string();
        wrong(text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default())
    })?;
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    for option in parser.get_arguments().filter(|option| is_given(option.get_id().as_str())) {
        match option.get_long() {
            Some(name) if Options::has(name) => {}
            Some(name) => return Err(wrong(&format!("the API does not accept --{name}"))),
            None if option.get_id() == "program" => {}
            None => return Err(wrong("`options` contains a word that belongs to no option")),
        }
    }
    Ok(given(&parser, &matches))
}
