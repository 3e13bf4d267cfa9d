//! Conversion of parsed command-line arguments into options that do not depend on clap.

use std::ffi::OsStr;
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt;

use super::{Global, Join, Out, Reduce, Run, SandboxArg, TrustArg, WhenArg};
use crate::console::Console;
use crate::node::NodeOptions;
use crate::options::{InputOptions, OutputOptions, ReducePlace, RunOptions};
use essaim::machine::{all_cpus, half_memory};
use essaim::net::Internet;
use essaim::node::{Admission, Hours, Terms, When, Whose};
use essaim::sandbox::Kind as Sandbox;
use essaim_jobs::{Limits, Trust};

impl Global {
    /// Returns the settings for a command's messages.
    pub fn console(&self) -> Console {
        Console::new(self.json, self.quiet, self.verbose)
    }

    /// Returns the options for starting a node.
    pub fn node_options(&self) -> NodeOptions {
        NodeOptions {
            home: self.home.clone(),
            name: self.machine_name.clone(),
            swarm: self.swarm.clone(),
            listen: self.listen.iter().flat_map(|listen| listen.0.clone()).collect(),
            peers: self.peers.clone(),
            are_peers_typed: self.are_peers_typed,
            mdns: !self.no_mdns,
            internet: self.internet.then(|| Internet {
                bootstrap: self.internet_bootstrap.clone(),
                ..Internet::default()
            }),
            shared_files: self.shared_files.clone(),
            upload: self.upload,
            disk_bytes: self.disk,
        }
    }
}

impl Join {
    /// Returns the conditions for lending this machine's cores.
    pub fn terms(&self) -> Terms {
        Terms {
            whose: Whose::Anyones,
            cpus: self.cpus.unwrap_or_else(all_cpus),
            memory_bytes: self.memory.unwrap_or_else(half_memory),
            when: self.when.into(),
            hours: Hours(self.hours.clone()),
            on_battery: self.on_battery,
            nice: self.nice,
            admission: Admission {
                max_chunk_time: self.max_chunk_time,
                max_keep: self.max_keep,
                max_jobs_per_author: self.max_jobs_per_author,
                only_authors: self.only_authors.clone(),
                never_authors: self.never_authors.clone(),
            },
        }
    }
}

impl Run {
    /// Converts the arguments of `essaim run` into `RunOptions`.
    pub fn options(self) -> RunOptions {
        let Run { input, chunks, program_options: setup, limits, checks, files, job, .. } = self;
        RunOptions {
            program: self.program,
            python: setup.python,
            simd: !setup.no_simd,
            arg0: setup.arg0,
            args: self.args,
            invoke: setup.invoke,
            env: setup.env,
            data: setup.data,
            out_files: files.out_files.into_iter().chain(files.collect).collect(),
            input: InputOptions {
                files: self.inputs,
                files_from: input.files_from,
                null: input.null,
                values: self.parameters,
                column_separator: input.colsep,
                values_per_chunk: input.max_args,
                range: input.range,
                per_file: input.per_file,
                block: chunks.block,
                lines: chunks.lines,
                record_bytes: chunks.records,
                delimiter: chunks.delimiter.map(|delimiter| delimiter.0),
            },
            limits: Limits {
                memory_bytes: limits.memory,
                output_bytes: limits.output,
                millis: limits.timeout.as_millis().try_into().unwrap_or(u64::MAX),
                fuel: limits.fuel.map(NonZeroU64::get),
            },
            wall: limits.wall,
            strict: setup.strict,
            ok: checks.ok,
            trust: checks.trust.into(),
            copies: checks.copies,
            retries: checks.retries,
            halt: checks.halt,
            reduce: self.combine.reduce.map(Into::into),
            no_reduce: self.combine.no_reduce,
            resume: job.resume,
            detach: job.detach,
            keep: job.keep,
            cache: !job.no_cache,
            dry_run: job.dry_run,
            cpus: self.machine.cpus,
            lend: self.machine.lend,
            sandbox: self.machine.sandbox.into(),
            output: self.out.options(),
        }
    }
}

impl Out {
    /// Returns the options for writing a job's outputs.
    pub fn options(&self) -> OutputOptions {
        let appended =
            self.joblog.as_ref().and_then(|log| log.as_os_str().as_bytes().strip_prefix(b"+"));
        let appended = appended.filter(|name| !name.is_empty());
        OutputOptions {
            unordered: self.unordered && !self.keep_order,
            keep_order: self.keep_order,
            tag: self.tag,
            file: self.out.clone(),
            folder: self.results.clone(),
            job_log: appended
                .map(|log| OsStr::from_bytes(log).into())
                .or_else(|| self.joblog.clone()),
            appends_log: appended.is_some(),
        }
    }
}

impl From<Reduce> for ReducePlace {
    fn from(reduce: Reduce) -> ReducePlace {
        match reduce {
            Reduce::Auto => ReducePlace::Auto,
            Reduce::Tree => ReducePlace::Swarm,
            Reduce::Here => ReducePlace::Here,
        }
    }
}

impl From<TrustArg> for Trust {
    fn from(trust: TrustArg) -> Trust {
        match trust {
            TrustArg::Own => Trust::Own,
            TrustArg::Audit => Trust::Audit,
            TrustArg::Quorum => Trust::Quorum,
        }
    }
}

impl From<WhenArg> for When {
    fn from(when: WhenArg) -> When {
        match when {
            WhenArg::Always => When::Always,
            WhenArg::Idle => When::Idle,
        }
    }
}

impl From<SandboxArg> for Sandbox {
    fn from(kind: SandboxArg) -> Sandbox {
        match kind {
            SandboxArg::Process => Sandbox::Process,
            SandboxArg::None => Sandbox::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::{Cli, Command};
    use super::*;

    #[test]
    fn the_options_of_a_run_have_the_defaults_of_the_command_line() {
        // The environment may name a Python, too; the argument takes precedence.
        let cli = Cli::try_parse_from(["essaim", "run", "--python", "p.wasm", "x.wasm"]).unwrap();
        let Command::Run(run) = cli.command else { panic!("{:?}", cli.command) };
        let options =
            RunOptions { python: Some("p.wasm".into()), ..RunOptions::new("x.wasm".into()) };
        assert_eq!(format!("{:?}", run.options()), format!("{options:?}"));
    }
}
