//! Conversion of parsed command-line arguments into options that do not depend on clap.

use std::cell::LazyCell;
use std::ffi::{OsStr, OsString};

use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, FromArgMatches};
use essaim_base::machine::{all_cpus, half_memory};
use essaim_jobs::{AuthorId, Diagnostic};
use essaim_net::{Internet, SwarmName};
use essaim_node::sandbox::Kind as Sandbox;
use essaim_node::{Admission, Hours, People, Terms, When, Whose};
use essaim_os::file::{bytes_of_name, name_of_bytes, wildcard_matches};
use essaim_run::{
    Given, InputOptions, JobSpec, Options, OutputOptions, ReducePlace, RunOptions, Settings, TABLE,
};
use essaim_worker::native::Terms as NativeTerms;

use super::{Global, Join, Out, Reduce, Run, SandboxArg, ThisMachine, WhenArg, definition};
use crate::command_line::command_line;
use crate::console::Console;
use crate::fail::Fail;
use crate::node::{Company, Machine, NodeOptions};
use crate::node_reports;

impl Global {
    /// Returns the settings for a command's messages.
    pub fn console(&self) -> Console {
        Console::new(self.json, self.quiet, self.verbose)
    }

    /// Returns the options for starting a node.
    pub fn node_options(&self) -> NodeOptions {
        let dht = Internet { bootstrap: self.internet_bootstrap.clone(), ..Internet::default() };
        let is_enough = |swarm: &SwarmName| swarm.is_private() || *swarm == SwarmName::default();
        let has_swarm = self.public || self.swarm.as_ref().is_some_and(is_enough);
        NodeOptions {
            home: self.home.clone(),
            name: self.machine_name.clone(),
            swarm: self.swarm.clone().unwrap_or_default(),
            company: if has_swarm { Company::Swarm } else { Company::Nobody },
            listen: self.listen.concat(),
            peers: self.peers.clone(),
            are_peers_typed: self.are_peers_typed,
            mdns: !self.no_mdns,
            internet: self.internet.then(|| dht.clone()),
            dht,
            shared_files: self.shared_files.clone(),
            upload: self.upload,
            disk_bytes: self.is_disk_chosen.then_some(self.disk),
            swarm_file: self.swarm_file.clone(),
            native: None,
            label: None,
            volunteering: None,
        }
    }
}

/// Options of a command line, each with its long name, and its value if it has one.
#[derive(Clone, Debug, Default)]
pub struct Typed(pub Vec<(String, Option<OsString>)>);

impl Typed {
    /// Lists the options that the innermost verb has from the command line or the environment.
    pub fn of(command: &clap::Command, matches: &ArgMatches) -> Typed {
        if let Some((name, inner)) = matches.subcommand()
            && let Some(verb) = command.find_subcommand(name)
        {
            return Typed::of(verb, inner);
        }
        let mut typed = Vec::new();
        for option in
            command.get_arguments().filter(|option| !matches!(option.get_action(), ArgAction::Help))
        {
            let id = option.get_id().as_str();
            let source =
                matches.value_source(id).filter(|source| *source != ValueSource::DefaultValue);
            if let Some(name) = source.and(option.get_long()) {
                let value =
                    |word: &OsStr| option.get_action().takes_values().then(|| word.to_owned());
                typed.extend(
                    matches
                        .get_raw(id)
                        .into_iter()
                        .flatten()
                        .map(|word| (name.into(), value(word))),
                );
            }
        }
        Typed(typed)
    }

    /// True if the option `name` was given.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(other, _)| other == name)
    }

    /// Returns the options whose names are wanted, each as one word.
    pub fn words(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let word = |(name, value): &(String, Option<OsString>)| match value {
            Some(value) => format!("--{name}={}", value.display()),
            None => format!("--{name}"),
        };
        self.0.iter().filter(|(name, _)| is_wanted(name)).map(word).collect()
    }
}

impl Join {
    /// Replaces the labels of people by their whole keys, which other machines and later starts understand, too.
    ///
    /// # Errors
    /// Returns an error for a label that fits no person in the user's homes, or several.
    pub fn identify_people(&mut self, options: &NodeOptions) -> Result<(), Fail> {
        let homes = LazyCell::new(|| {
            Vec::from_iter(
                options.homes().unwrap_or_default().iter().map(|home| People::read(home)),
            )
        });
        for label in self.only_authors.iter_mut().chain(&mut self.never_authors) {
            let key = People::find(&homes, label)
                .map_err(|error| Fail::new(error.message, error.hint).wrong_use())?;
            let typed = self
                .typed
                .0
                .iter_mut()
                .filter(|(name, _)| name.ends_with("-authors"))
                .flat_map(|option| &mut option.1);
            typed.filter(|word| **word == **label).for_each(|word| *word = key.to_string().into());
            *label = key.to_string();
        }
        Ok(())
    }

    /// Returns the conditions for lending this machine's cores, after [`Join::identify_people`].
    pub fn terms(&self) -> Terms {
        let keys = |all: &[String]| all.iter().filter_map(|key| AuthorId::parse(key)).collect();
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
                only_authors: keys(&self.only_authors),
                never_authors: keys(&self.never_authors),
            },
        }
    }

    /// Returns the conditions for the native programs of the swarm's members, if they may run.
    pub fn native(&self) -> Option<NativeTerms> {
        let mut terms = NativeTerms {
            lends: true,
            tags: self.tags.concat(),
            ..self.freedoms.added_to(self.native.given()?)
        };
        terms.allowance.gpus.clone_from(&self.gpus);
        Some(terms)
    }
}

impl Run {
    /// Returns the options of the run in a swarm.
    ///
    /// # Errors
    /// Returns an error if the settings cannot be read.
    pub fn run_options(self, swarm: &SwarmName) -> Result<RunOptions, Fail> {
        let given = self.given()?;
        let Run { input, program_options: setup, job, .. } = self;
        let input = InputOptions {
            files: self.inputs.into_iter().flat_map(expanded).collect(),
            files_from: input.files_from,
            null: input.null,
            values: self.parameters,
            range: input.range,
            ..InputOptions::default()
        };
        let spec = JobSpec::new(self.program).args(self.args);
        let mut run = Settings::read()?.choose_for(input, spec, given, swarm)?;
        run.python = setup.python;
        run.simd = !setup.no_simd;
        run.data = setup.data;
        run.no_reduce &= self.reduce.is_none();
        run.reduce = self.reduce.map(Into::into);
        run.output = self.out.options();
        run.resume = job.resume;
        run.detach = job.detach;
        run.dry_run = job.dry_run;
        run.command = command_line();
        run.is_of_command = true;
        run.is_of_user = true;
        Ok(run)
    }

    /// Returns the options of the job that were typed, with the two that also concern this machine.
    fn given(&self) -> Result<Given, Fail> {
        let mut given = self.given.0.clone();
        let native = self.machine.native.native.then(|| ("native", "true".to_owned()));
        for (name, word) in
            native.into_iter().chain(self.cores.map(|cores| ("cores", cores.to_string())))
        {
            given.parse(name, &word.into())?;
        }
        Ok(given)
    }

    /// Forgets the settings that do not fit what was typed. The library does so for the options
    /// that it reads itself.
    pub fn prefer_typed(&mut self, matches: &ArgMatches) {
        let typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let yields =
            |id: &str, rivals: &[&str]| !typed(id) && rivals.iter().any(|rival| typed(rival));
        self.cores.take_if(|_| !typed("cores"));
        if !self.machine.native.native && typed("cores") && !typed("cpus") {
            self.machine.cpus = self.cores.take();
        }
        let Run { input, out, reduce, parameters, .. } = self;
        let has_values = parameters.is_some();
        let cutting = ["inputs", "files_from", "per_file", "lines", "records", "delimiter"];
        input.range.take_if(|_| yields("range", &cutting) || (has_values && !typed("range")));
        let is_other = |id| yields(id, &["inputs", "range"]) || (has_values && !typed(id));
        input.files_from.take_if(|_| is_other("files_from"));
        let has_file = parameters.iter().flatten().any(|word| word == "::::" || word == "::::+");
        input.null &= typed("null") || ((has_file || input.files_from.is_some()) && !typed("csv"));
        let one_text = ["out", "unordered", "tag", "out_csv", "out_header", "reduce"];
        out.results.take_if(|_| yields("results", &one_text));
        out.out.take_if(|_| yields("out", &["results"]));
        out.out_header.take_if(|_| yields("out_header", &["results", "reduce"]));
        out.unordered &= !yields("unordered", &["results", "reduce"]);
        out.tag &= !yields("tag", &["results", "reduce", "out_csv"]);
        out.out_csv &= !yields("out_csv", &["results", "reduce", "tag", "max_args"]);
        let apart = ["no_reduce", "unordered", "tag", "results", "out_csv", "out_header"];
        reduce.take_if(|_| yields("reduce", &apart));
    }
}

/// Returns the files that a word on the command line stands for. If its wildcards match none, the
/// word stays as it is, as in a Unix shell.
fn expanded(word: OsString) -> Vec<OsString> {
    Some(wildcard_matches(&word)).filter(|files| !files.is_empty()).unwrap_or_else(|| vec![word])
}

/// Parses the words of the options that a client of the API gives to a job.
///
/// # Errors
/// Returns an error if an option is wrong, names a file on this machine, or concerns the command.
pub fn job_options(words: &[String]) -> Result<Given, Fail> {
    let wrong = |message: &str| {
        let names = TABLE.iter().map(|row| row.name).collect::<Vec<_>>().join(", --");
        Fail::new(message, format!("the options are --{names}; `essaim help run` explains them"))
    };
    let run = definition::with_verbs(|verb| verb == "run").find_subcommand("run").cloned();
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
    Run::from_arg_matches(&matches).map_err(|error| wrong(&error.to_string()))?.given()
}

impl ThisMachine {
    /// Returns the part of this machine that works on the jobs. Reports if it has fewer cores, or
    /// lacks a path that native programs may need.
    pub fn resolved(&self, console: Console) -> Machine {
        let mut cpus = node_reports::cores(console, self.cpus.unwrap_or_else(all_cpus));
        if self.native.native
            && cpus > 0
            && let Err(missing) = self.native.check_paths()
        {
            let (message, hint) = missing.parts();
            let message = format!("this machine runs no chunks: {message}");
            console.warn(&Diagnostic::new(message, hint), "no-native");
            cpus = 0;
        }
        Machine { cpus, lends: self.lend, sandbox: self.sandbox.into() }
    }
}

impl Out {
    /// Returns the options for writing a job's outputs.
    pub fn options(&self) -> OutputOptions {
        let appended =
            self.joblog.as_ref().and_then(|log| bytes_of_name(log.as_os_str()).strip_prefix(b"+"));
        let appended = appended.filter(|name| !name.is_empty());
        OutputOptions {
            unordered: self.unordered && !self.keep_order,
            keep_order: self.keep_order,
            tag: self.tag,
            csv: self.out_csv,
            heading: self.out_header,
            value_names: Vec::new(),
            file: self.out.clone(),
            folder: self.results.clone(),
            job_log: appended.map(|log| name_of_bytes(log).into()).or_else(|| self.joblog.clone()),
            appends_log: appended.is_some(),
            is_kept: false,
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
