//! Place of `essaim parallel` on the command line. Its words have the grammar of GNU parallel, which clap does not read.

use std::ffi::OsString;

use clap::Args;

/// Help of the verb. It fits a screen of 80 columns and 24 lines.
pub const HELP: &str = "\
Run a command for many values at once, as GNU parallel does, on any machines.

Usage: essaim parallel [OPTIONS] [COMMAND] [::: VALUES | :::: FILES]...
  find . -name '*.gz' | essaim parallel -S :,n1,n2 'zcat {} | md5sum >{.}.sum'

{} is a value, {.} lacks its extension, {/} its folder, {/.} both; {//} is the
folder, {1} {2} are the values of several lists, {#} and {%} number and slot.
The hosts need only sshd: commands find your files and software, and their
changes come home. The exit status counts the failed commands.

Machines  -j N  -S HOSTS  --slf FILE  --nonall  --onall  --serve PATH
Values    -a FILE  -0  -d TEXT  --link  --colsep REGEX  --csv  --header :  -r
Command   -n N  -N N  -L N  -X  -m  --xargs  -I TEXT  -q  --plus  --wd FOLDER
Blocks    --pipe  --pipepart  --block SIZE  --recstart TEXT  --recend TEXT
Output    -k  --tag  --tagstring TEXT  --line-buffer  -u  --results FOLDER  -v
Watching  --dry-run  --bar  --eta  --progress  --joblog FILE
Failures  --halt now,fail=1  --retries N  --timeout TIME  --delay TIME
          --resume  --resume-failed
Long work --detach leaves the commands to other machines, for `essaim attach`

Options such as --swarm stand before the verb.
docs/parallel.md has all options, and what differs. Others are refused.
";

/// Run a line of GNU parallel, here and on other machines.
#[derive(Debug, Args)]
#[command(override_help = HELP)]
pub struct Parallel {
    /// Options, command and values, as for GNU parallel; `essaim parallel --help` lists them
    #[arg(value_name = "WORDS", trailing_var_arg = true, allow_hyphen_values = true)]
    pub words: Vec<OsString>,
}
