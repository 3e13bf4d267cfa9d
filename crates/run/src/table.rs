//! Table of a job's options. The command's arguments and help, the settings and the OpenAPI file
//! derive from it.
//!
//! A row has the option's help, its name, the form and the name of its value, further fields of
//! [`Row`] between brackets, a parser, and the function that sets the value.

use std::any::Any;
use std::sync::Arc;

use essaim_base::description::ALLOW_BROWSERS;
use essaim_service::report::Error;

use crate::choices::{Change, Choices, OptionKind, Row};
use crate::native;
use crate::values::*;
use crate::variables::Variable;

/// Options that each choose how a text is cut.
const CUTTING: [&str; 4] = ["per-file", "records", "delimiter", "format"];
/// Rules for checking results from other machines.
const TRUST: [(&str, &str); 3] = [
    ("own", "Check no results. Use this if all machines are your own"),
    ("audit", "Check some results of each machine by running the same work on another machine"),
    ("quorum", "Check every result by running the same work on at least two machines"),
];

macro_rules! rows {
    ($($(#[doc = $help:literal])* $name:literal: $kind:ident $($value:literal)?
        $([$($field:ident: $content:expr),*])?, $parse:expr => $set:expr;)*) => {
        &[$(Row {
            $(value: $value,)?
            $($($field: $content,)*)?
            name: $name,
            kind: OptionKind::$kind,
            help: &[$($help),*],
            parse: |word| change(word, $parse, $set),
            ..Row::PLAIN
        }),*]
    };
}

/// Parses a word, and returns the change that sets its value.
fn change<T: Clone + Send + Sync + 'static>(
    word: &str,
    parse: fn(&str) -> Result<T, Error>,
    set: fn(&mut Choices, T),
) -> Result<Change, Error> {
    let value = parse(word)?;
    let is_on = (&value as &dyn Any).downcast_ref() != Some(&false);
    Ok(Change { is_on, apply: Arc::new(move |run| set(run, value.clone())) })
}

/// All options of a job, in the order in which they take effect.
pub static TABLE: &[Row] = rows! {
    // The command declares these two itself, as they also concern its machine. They come first,
    // because they change the defaults of later ones.
    "native": Switch, switch => |run, on| if on { native::set_defaults(run) };
    "cores": Number [fits: |job| job.is_native],
        |word| number(word, 1..=1_024) => |run, cores| {
            run.native.cores = cores;
            run.limits.memory_bytes *= u64::from(cores);
        };
    /// Give each chunk N GPUs, or a part of one, such as 0.5
    ///
    /// The job uses this machine, the hosts of -S, and the machines that have joined with --gpus. A chunk finds its
    /// devices in CUDA_VISIBLE_DEVICES or ROCR_VISIBLE_DEVICES, and can open no others. Chunks that share a device must
    /// keep to their part of its memory themselves.
    "gpus": Text "N" [after: "cores", fits: |job| job.is_native],
        gpus => |run, gpus| run.more.gpus = gpus;
    /// Keep copies of PATH, in which the program saves its progress (can be repeated)
    ///
    /// PATH is a file or a folder in the working folder, and can contain placeholders. Whenever the program has saved
    /// something there, essaim copies it to other machines. If a chunk runs again, it finds the latest copy. Before a
    /// machine leaves, the program gets SIGTERM, and five seconds to save.
    "checkpoint": Texts "PATH" [fits: |job| job.is_native], path => |run, path| run.more.checkpoint.push(path);
    /// Let the program find your files and your software, and bring its changes home
    ///
    /// Each chunk starts in your working folder, with the variables of your shell. It gets each file when it first
    /// reads it: those of your project, those that the command names, and your software, but no keys or tokens. What it
    /// creates, changes or removes in the project, or at the named paths, comes home if it succeeds.
    "as-here": Switch [fits: |job| job.is_native,
        excludes: &["per-file", "data", "out-file", "collect", "return", "trc", "log", "cache"]],
        switch => |run, on| run.more.is_as_here = on;
    /// With --as-here, let the program read and change PATH, too (can be repeated)
    ///
    /// A file that looks like a key or a token is served only if this option names the file itself.
    "serve": Texts "PATH" [fits: |job| job.is_native], path => |run, path| run.more.served.push(path.into());
    /// Send a folder with software, or a command of the system with its libraries (can be repeated)
    ///
    /// Chunks then find the command, or those in the folder's `bin`, on machines that lack them. Each file travels once.
    /// If your shell finds the job's command in a venv, or in an environment of conda or pixi, essaim sends that
    /// without this option.
    "with": Texts "PREFIX|COMMAND" [fits: |job| job.is_native],
        path => |run, path| run.more.with.push(path);
    /// Send no environment unless --with names it, and use what each machine has installed
    "no-software": Switch [fits: |job| job.is_native], switch => |run, on| run.more.installed.extend(on.then(|| "/".into()));
    /// Use only machines that have joined with `--tag TAG` (can be repeated)
    "needs": Texts "TAG" [fits: |job| job.is_native],
        tags => |run, tags| run.native.tags.extend(tags);
    /// Let an idle machine run a copy of a slow chunk, and take the first result
    ///
    /// Without this option, a chunk runs again only after it has failed, or its machine has.
    "speculate": Switch [fits: |job| job.is_native], switch => |run, on| run.native.speculates = on;
    /// Reuse the results of earlier jobs, as is the default for WebAssembly
    ///
    /// For each input, only the latest job that has had it counts, and a message names that job.
    /// essaim does not notice if a command or the files of a machine have changed since.
    "cache": Switch [conflicts: &["no-cache"], fits: |job| job.is_native],
        switch => |run, on| run.native.reuses = on;
    /// Run the program once for each input file, instead of splitting the files
    "per-file": Switch [after: "range", fits: |job| job.has_files],
        switch => |run, on| run.input.per_file = on;
    /// Split each value after `:::` into columns, separated by REGEX, such as ',' or '\t'
    ///
    /// In the program's arguments, {1} is the first column, {2} the second one, and so on. On
    /// standard input, TABs separate the columns. Spaces around a column are removed. REGEX is a
    /// regular expression. Quotation marks mean nothing, except with --csv. Empty rows are left
    /// out. To read a table from standard input, write `:::: -`.
    "colsep": Text "REGEX" [after: "null", short: "C", fits: |job| job.has_values],
        column_separator => |run, separator| run.input.column_separator = Some(separator);
    /// Read each list after `::::` as a table that a spreadsheet has saved (CSV or TSV)
    ///
    /// Each row is one run, and {1} is its first cell. A cell between quotation marks can contain
    /// separators and line ends. essaim recognises the separator, unless --colsep names it. Empty
    /// rows are left out. A row with too few or too many cells is an error.
    "csv": Switch [fits: |job| job.has_values], switch => |run, on| run.input.csv = on;
    /// Take the first row of each list for names (`:`), or give each chunk the first N lines
    ///
    /// With lists, {city} in the program's arguments is the value in the column `city`. `:` finds
    /// the heading below a title, and N is the number of its line. A list after `:::` begins with
    /// its name, too. With a text as INPUT, each chunk begins with the first N lines or rows of its
    /// file; `:` is 1, or the whole heading of VCF, GFF and SAM. With 0, there is no heading.
    "header": Text ":|N" [excludes: &["per-file"], fits: |job| job.is_text || job.has_table],
        header => |run, header| run.input.header = Some(header);
    /// Read lists in the encoding NAME, such as windows-1252 [default: UTF-8, or UTF-16]
    ///
    /// This applies to `::::` and --files-from. The program gets the bytes of INPUT unchanged.
    "encoding": Text "NAME" [fits: |job| job.has_values || job.has_list],
        encoding => |run, encoding| run.input.encoding = Some(encoding);
    /// Remove spaces from the left (`l`), the right (`r`), both sides (`lr`) or no side (`n`) of
    /// each value
    ///
    /// With --colsep, the default is `lr`. With --csv, only quotation marks keep spaces.
    "trim": Text "SIDES" [fits: |job| job.has_values || job.has_list],
        trim => |run, sides| run.input.trim = Some(sides);
    /// Leave out the empty lines of a list
    "no-run-if-empty": Switch [short: "r", fits: |job| job.has_values],
        switch => |run, on| run.input.skips_empty = on;
    /// Run the program once for every N values after `:::`, instead of once per value
    ///
    /// In the program's arguments, {1} is the first of the N values, {2} the second one, and so on.
    /// The last run can have fewer values. With --per-file, each run gets N files.
    "max-args": Number "N" [short: "Nn", aliases: &["max-replace-args"], fits: |job| job.has_values],
        positive => |run, count| run.input.values_per_chunk = Some(count);
    /// Split the input into chunks of about SIZE bytes, such as 64KiB [default: chosen
    /// automatically]
    ///
    /// By default, essaim runs the program on a few samples of the input, and then chooses a
    /// suitable size. If the input is a range of integers, SIZE is the number of integers per
    /// chunk.
    "block": Size "SIZE" [heading: "Chunks of the input", aliases: &["block-size", "chunk-size"],
        excludes: &["per-file", "lines"], fits: |job| job.is_text || job.is_range],
        block => |run, size| run.input.block = Some(size);
    /// Split the input into chunks of N lines each
    ///
    /// With --records, --delimiter or --recstart, N is the number of records per chunk, and with
    /// CSV the number of rows. A chunk of FASTA or FASTQ goes on to the end of its last record.
    "lines": Number "N" [excludes: &["per-file"], fits: |job| job.is_text],
        positive => |run, count| run.input.lines = Some(count);
    /// Split the input between records of BYTES bytes each, instead of between lines
    ///
    /// A chunk can contain many records.
    "records": Size "BYTES" [excludes: &["per-file", "delimiter", "format"],
        fits: |job| job.is_text], record => |run, bytes| run.input.record_bytes = Some(bytes);
    /// Split the input only after TEXT, such as ';', instead of at line ends
    ///
    /// A chunk can contain TEXT many times. In TEXT, you can write special characters as \n, \r,
    /// \t, \0 and \\, and any byte as a hexadecimal number, such as \x1e.
    "delimiter": Text "TEXT" [excludes: &["per-file", "format"], fits: |job| job.is_text],
        delimiter => |run, text| run.input.delimiter = Some(text.0);
    /// Split the input only before a line that begins with TEXT, such as '>'
    ///
    /// TEXT is written as for --delimiter.
    "recstart": Text "TEXT" [excludes: &CUTTING, fits: |job| job.is_text],
        delimiter => |run, text| run.input.record_start = Some(text.0);
    /// Expect TEXT before the text of --recstart, instead of a line end
    ///
    /// With '', a record can begin anywhere. Without --recstart, this is the same as --delimiter.
    "recend": Text "TEXT" [excludes: &CUTTING, fits: |job| job.is_text],
        record_end => |run, text| run.input.record_end = Some(text.0);
    /// Split the input as csv, tsv, jsonl, fasta, fastq or lines, or recognise nothing (`raw`)
    /// [default: auto]
    ///
    /// By default, essaim recognises these formats by name and content, unpacks gzip, zstd, bzip2
    /// and xz, and never splits a file that is no text, such as Parquet, xlsx or a picture. With
    /// `raw`, the bytes of any file are split at line feeds.
    "format": Text "FORMAT" [excludes: &["per-file"], fits: |job| job.is_text],
        format => |run, format| run.input.format = format;
    /// Give each chunk the file or folder PATH, which can contain placeholders (can be repeated)
    ///
    /// The program finds it under the same path, as in `--in {}_R1.fq --in {}_R2.fq`. A machine gets
    /// only the files of its chunks, and each file once. Folders keep empty folders, the executable
    /// bit, links within them, and the order of their files' times. GNU parallel's --transferfile and
    /// --basefile are other names for this option.
    "in": Texts "PATH" [after: "data", aliases: &["transferfile", "tf", "basefile", "bf"]],
        path => |run, path| run.more.add_input(path);
    /// Give each chunk the files that its values name; the same as `--in {}`
    "transfer": Switch, switch => |run, on| if on { run.more.add_input("{}".to_owned()) };
    /// Tell the program that its own name is NAME, instead of the name of its file
    ///
    /// Some programs behave differently under another name. Lists and messages show the name, too.
    "arg0": Text "NAME", program_name => |run, name| run.arg0 = Some(name);
    /// Set an environment variable for the program (can be repeated)
    ///
    /// VALUE can contain placeholders, as in `--env SEED={}`. Without VALUE, the variable has the value
    /// that it has in your shell. A native command is looked up in the PATH that this option sets.
    "env": Texts "NAME[=VALUE]", Variable::parse => Variable::add;
    /// Call the exported function NAME of the program instead of its main function
    ///
    /// With this option, the program can be a library (a WASI reactor). The function must have no
    /// parameters. If it returns an integer, this is the exit status.
    "invoke": Text "NAME" [fits: |job| !job.is_native], text => |run, name| run.invoke = Some(name);
    /// Make floating-point results identical on all types of processors, at the cost of speed
    ///
    /// Without this option, the bits of NaN values can differ. With this option, floating-point
    /// operations are several times slower.
    "strict": Switch [after: "no-simd", fits: |job| !job.is_native],
        switch => |run, on| run.strict = on;
    /// Limit the program's CPU time to TIME for each chunk of the input
    ///
    /// Time in which the program waits for a free core does not count. For a limit on the real time
    /// of the whole job, use --wall. A native program has no limit by default.
    "timeout": Text "TIME" [heading: "Limits", default: "60s"],
        chunk_time => |run, time| { run.limits.millis = time.as_millis() as u64; run.more.limits_time = true };
    /// Limit the program's memory to SIZE for each chunk of the input
    ///
    /// With a high limit, a machine may run the program on fewer cores at once. SIZE can contain
    /// placeholders, as in `--memory {2}GiB`. For native programs, and in a private swarm unless results
    /// are checked, the default is only a first guess: a chunk gets more if a machine has it.
    "memory": Size "SIZE" [default: "512MiB", aliases: &["max-memory"]],
        memory => |run, size| {
            run.more.limits_memory = true;
            run.more.memory = size.clone().err();
            run.limits.memory_bytes = size.unwrap_or(run.limits.memory_bytes);
        };
    /// Stop the program with an error if it prints more than SIZE for one chunk of the input
    ///
    /// The files that --out-file and --collect save count, too. In a private swarm, only the disks
    /// set a limit by default, unless results are checked or combined into one.
    "max-output": Size "SIZE" [default: "64MiB", aliases: &["output"]],
        chunk_output => |run, bytes| {
            run.limits.output_bytes = bytes;
            run.more.limits_output = true;
        };
    /// Limit the program to N WebAssembly instructions for each chunk of the input
    ///
    /// Unlike --timeout, this limit has the same effect on every machine. The program runs more
    /// slowly, because its instructions are counted. By default, there is no such limit.
    "fuel": Number "N" [fits: |job| !job.is_native],
        positive => |run, fuel| run.limits.fuel = Some(fuel.get());
    /// Stop the job on all machines after TIME, such as 2h [default: no limit]
    ///
    /// The time starts with the command, and is real time. When it is over, essaim exits with
    /// status 124. What was printed until then remains.
    ///
    /// To continue the job, run the same command again. Finished chunks are then not run again,
    /// except with --no-cache, or if standard input was endless.
    "wall": Text "TIME" [conflicts: &["detach"]], wall_time => |run, time| run.wall = Some(time);
    /// Retry a failed chunk of the input up to N times, each time on another machine
    "retries": Number "N" [heading: "Failures and wrong results", default: "1"],
        |word| number(word, 0..=100) => |run, count| run.retries = count;
    /// Treat these exit statuses of the program as success, such as 0,1 for `grep`
    ///
    /// `grep` ends with status 1 if it finds nothing, and `diff` if there are differences. By
    /// default, each status except 0 means that the chunk of the input has failed. 0 always means
    /// success.
    "ok": Text "STATUSES" [default: "0"], statuses => |run, statuses| run.ok = statuses;
    /// Stop the job after N failures (`now,fail=N`), or continue despite failures (`never`)
    ///
    /// A failure is a chunk of the input that has failed in spite of all retries. With
    /// `soon,fail=N`, the job also stops after N failures, but essaim prints the outputs that have
    /// already arrived. With `never`, essaim prints the outputs of all other chunks, lists the
    /// failed chunks at the end, and exits with status 1.
    "halt": Text "WHEN" [default: "now,fail=1"], halt => |run, halt| run.halt = halt;
    /// Recompute results of other machines as a check: some (`audit`), all (`quorum`), none (`own`)
    ///
    /// To check a result, essaim runs the same work again on a second machine. The outputs of a
    /// machine are printed only after enough of its results have proved right.
    ///
    /// Results from your own machines are not checked. These are this machine, and the machines
    /// that you have named with `essaim peers --mine`. In a private swarm, the default is `own`.
    "trust": Text "RULE" [default: "audit", choices: &TRUST, fits: |job| !job.is_native],
        trust => |run, rule| run.trust = rule;
    /// Go on until this machine has shown that less than SHARE of strangers' results is wrong
    ///
    /// SHARE is written as 1% or 0.01. This machine runs a random sample of the results again: about
    /// 470 chunks for 1%, and ten times as many for 0.1%. The bound then holds with 99 % confidence,
    /// however many machines lie. If a printed result turns out wrong, the job fails and names it.
    ///
    /// Without this option, the wrong results stay below 100, or 5% of a job with more than 2,000
    /// chunks. A job with it needs a core of this machine, and takes no results of earlier jobs.
    /// 100% asks for nothing.
    "wrong-below": Text "SHARE" [fits: |job| !job.is_native],
        share => |run, share| run.more.wrong_below = Some(share);
    /// Process each chunk of the input on N machines, and accept the output only if all N agree
    ///
    /// If N is greater than 1, --trust has no effect.
    "copies": Number "N" [default: "1", fits: |job| !job.is_native],
        |word| number(word, 1..=8) => |run, count| run.copies = count;
    /// Save the file that the program writes to PATH as FILE on this machine
    ///
    /// With placeholders in FILE, each chunk of the input gets a file of its own, as in `--out-file
    /// 'small/{/}=/out.png'`. PATH can contain placeholders, too. With --results, leave out
    /// `FILE=`. If the program does not write the file, the chunk fails. The option can be
    /// repeated.
    "out-file": Texts "[FILE=]PATH" [after: "joblog"],
        out_file => |run, file| run.out_files.push(file);
    /// Save all files that the program writes to the folder PATH in the folder DIR on this machine
    ///
    /// DIR and PATH are as for --out-file. There may be no files.
    "collect": Texts "[DIR=]PATH", out_folder => |run, folder| run.out_files.push(folder);
    /// Save the file or folder that the program writes to PATH under the same path on this machine
    ///
    /// PATH can contain placeholders, as in `--return {.}.mp4`. Folders keep what they do with --in.
    /// `--return .` saves all that the chunks write, as if they ran here. The option can be repeated.
    "return": Texts "PATH", returned => |run, file| {
        run.out_files.push(file);
        run.more.has_trees = true;
    };
    /// Do the same as `--return PATH`, and save the last 256 KiB of the file also if the chunk fails
    "log": Texts "PATH" [fits: |job| job.is_native], returned => |run, file| {
        run.more.logs.push(run.released.out_files.len());
        run.out_files.push(file);
        run.more.has_trees = true;
    };
    /// Do the same as `--transfer --return PATH`
    "trc": Texts "PATH", returned => |run, file| {
        run.out_files.push(file);
        run.more.add_input("{}".to_owned());
    };
    /// Do nothing: the files of a chunk are always removed after it
    "cleanup": Switch, switch => |_, _| ();
    /// Print all outputs one after another, even if the program can combine them into one result
    "no-reduce": Switch [after: "reduce"], switch => |run, on| run.no_reduce = on;
    /// Let the other machines of a private swarm pass the job on to the browsers that they invite
    ///
    /// Whoever has the link of such a machine can then read the program and the inputs. The program
    /// sees the environment variable ESSAIM_ALLOW_BROWSERS=1.
    "allow-browsers": Switch [after: "detach"],
        switch => |run, on| run.env.extend(on.then(|| (ALLOW_BROWSERS.into(), "1".into())));
    /// Delete the job on other machines if this machine stays disconnected for TIME
    ///
    /// The longest possible time is 30 days.
    "keep": Text "TIME" [default: "7d"], keep => |run, time| run.keep = time;
    /// Run everything again, instead of reusing results of earlier jobs
    ///
    /// By default, essaim reuses the result for a chunk of the input if an earlier job had the same
    /// chunk with the same number. The program, its name, arguments, environment variables and data
    /// files, each PATH of --out-file and --collect, --invoke, --strict and --ok must also be the
    /// same. --memory, --max-output, --timeout and --fuel may be higher, but not lower. A chunk that
    /// was refused memory and went on is run again with a higher --memory. The result must have been
    /// checked at least as strictly as --trust and --copies require now.
    ///
    /// With this option, the results of the new job are not stored for later jobs, either. An
    /// unfinished job is continued only if it had this option, too, and not with --detach.
    "no-cache": Switch, switch => |run, on| run.cache = !on;
};
