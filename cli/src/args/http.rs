//! Options of the HTTP server, and the options that its clients may give to a job.

use std::net::SocketAddr;

use clap::Args;

use super::values::{http_address, http_host};

/// Options for the page and the API of a node.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Page and API")]
pub struct HttpArgs {
    /// Serve a web page and an HTTP API at [IP:]PORT [default: a free port on 127.0.0.1]
    ///
    /// Requests need a secret token. essaim prints the address with it, and `essaim open` opens
    /// that.
    #[arg(id = "http", long, value_name = "ADDR", value_parser = http_address)]
    #[arg(num_args = 0..=1, default_missing_value = "0")]
    pub address: Option<SocketAddr>,
    /// Also answer browsers that know this machine as HOST:PORT, as through a tunnel, and not by
    /// its IP address or as localhost
    #[arg(long = "http-host", value_name = "HOST", value_parser = http_host)]
    #[arg(hide_short_help = true)]
    pub hosts: Vec<String>,
}

/// Open the page of the running essaim in your browser.
///
/// `essaim serve`, `essaim join --http` and `essaim run --http` have such a page, and running steps
/// get one while this command runs. The command also prints its address, which contains a secret
/// token.
#[derive(Debug, Args)]
pub struct Open {
    /// Only print the address
    #[arg(long)]
    pub print: bool,
}
