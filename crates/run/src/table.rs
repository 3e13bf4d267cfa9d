//! Table of a job's options. The command's arguments and help, the settings and the OpenAPI file
//! derive from it.
//!
//! A row has the option's help, its name, the form and the name of its value, further fields of
//! [`Row`] between brackets, a parser, and the function that sets the value.

use std::any::Any;
use std::sync::Arc;

use essaim_service::report::Error;

use crate::describe::ALLOW_BROWSERS;
use crate::native;
use crate::options::RunOptions;
use crate::row::{Change, OptionKind, Row};
use crate::values::*;
use crate::variables::Variable;

/// Options that each choose how a text is cut.
const CUTTING: [&str; 4] = ["per-file", "records", "delimiter", "format"];
/// Rules for checking results from other machines.
const TRUST: [(&str, &str); 3] = [
    ("own", "Check no results; for your own machines"),
    ("audit", "Check some results of each machine on another one"),
    ("quorum", "Compute every result on at least two machines"),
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
    set: fn(&mut RunOptions, T),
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
            run.cores = cores;
            run.limits.memory_bytes *= u64::from(cores);
        };
    /// Give each chunk N GPUs, or a part of one, such as 0.5
    ///
    /// The job uses this machine, the hosts of -S, and machines that have joined with --gpus. A
    /// chunk can open only the devices in CUDA_VISIBLE_DEVICES or ROCR_VISIBLE_DEVICES. Nothing
    /// limits its part of a shared device's memory.
    "gpus": Text "N" [fits: |job| job.is_native],
        gpus => |run, gpus| run.gpus = gpus;
    /// Keep copies of PATH, in which the program saves its progress
    ///
    /// PATH is a file or folder in the working folder, with placeholders if you like. essaim copies
    /// each save to other machines, and a chunk that runs again finds the latest. If it fails for
    /// good, the latest comes home. Before a machine leaves, the program gets SIGTERM, and five
    /// seconds to save.
    "checkpoint": Texts "PATH" [fits: |job| job.is_native], path => |run, path| run.checkpoint.push(path);
    /// Show other machines your whole project, even if options name files
    ///
    /// That is the default, unless you give --in, --transfer, --trc, --data or --per-file.
    "as-here": Switch [fits: |job| job.is_native,
        excludes: &["data", "out-file", "collect", "discard"]],
        switch => |run, on| run.keeps_project = on;
    /// Let other machines read and change PATH, too
    ///
    /// A file that looks like a key is served only if PATH names it.
    "serve": Texts "PATH" [fits: |job| job.is_native], path => |run, path| run.served.push(path.into());
    /// Add an environment or a command to your software
    ///
    /// Chunks find the command, or those in the folder's `bin`, before all others. A detached job
    /// takes it along, even if nothing else names it.
    "with": Texts "PREFIX|COMMAND" [fits: |job| job.is_native],
        path => |run, path| run.with.push(path);
    /// Let other machines run their own programs, unless you give --with
    "no-software": Switch [fits: |job| job.is_native], switch => |run, on| run.sends_software = !on;
    /// Use only machines that have joined with `--tag TAG`
    "needs": Texts "TAG" [fits: |job| job.is_native],
        tags => |run, tags| run.tags.extend(tags);
    /// Let an idle machine run a copy of a slow chunk; the first result wins
    ///
    /// A command that sees your files as they are never has a copy, so this needs --detach.
    "speculate": Switch [fits: |job| job.is_native], switch => |run, on| run.speculates = on;
    /// Run only the chunks that have failed, are new, or whose files have changed
    ///
    /// essaim watches each chunk, which slows it, so the earlier run needs --cache, too. A result is
    /// reused while the variables and all that the chunk has read are unchanged, its program included,
    /// and the files that it has written are as it left them. A chunk runs again if it has used the
    /// network, a checkpoint or a host's own software. The option has no effect with --detach.
    "cache": Switch [conflicts: &["no-cache"], fits: |job| job.is_native],
        switch => |run, on| run.reuses = on;
    /// Make a chunk of each file, instead of splitting it
    "per-file": Switch [fits: |job| job.has_files],
        switch => |run, on| run.input.per_file = on;
    /// Split each value into the columns {1}, {2} … at REGEX, such as '\t'
    ///
    /// On standard input, TABs separate them. Empty rows are left out. Quotation marks count only
    /// with --csv.
    "colsep": Text "REGEX" [short: "C", fits: |job| job.has_values],
        column_separator => |run, separator| run.input.column_separator = Some(separator);
    /// Read each list after `::::` as a spreadsheet's table (CSV or TSV)
    ///
    /// Each row that is not empty is one run, and {1} is its first cell. essaim recognises the
    /// separator, unless --colsep names it. A row with too few or too many cells is an error.
    "csv": Switch [fits: |job| job.has_values], switch => |run, on| run.input.csv = on;
    /// Take a list's first row for names, or give each chunk a heading
    ///
    /// With values, {city} is the one in the column `city`; `:` finds the heading below a title,
    /// and N is the number of its line. With a text, each chunk begins with the first N lines or
    /// rows of its file; `:` is 1, or the whole heading of VCF, GFF and SAM. 0 means none.
    "header": Text ":|N" [excludes: &["per-file"], fits: |job| job.is_text || job.has_table],
        header => |run, header| run.input.header = Some(header);
    /// Read the lists of `::::` and --files-from in an encoding such as windows-1252 [default:
    /// UTF-8, or UTF-16]
    "encoding": Text "NAME" [fits: |job| job.has_values || job.has_list],
        encoding => |run, encoding| run.input.encoding = Some(encoding);
    /// Remove spaces from each value: left (`l`), right (`r`), both (`lr`) or none (`n`) [default:
    /// `lr` with --colsep or --csv]
    "trim": Text "SIDES" [fits: |job| job.has_values || job.has_list],
        trim => |run, sides| run.input.trim = Some(sides);
    /// Leave out the empty lines of a list
    "no-run-if-empty": Switch [short: "r", fits: |job| job.has_values],
        switch => |run, on| run.input.skips_empty = on;
    /// Take a doubtful input as it is, instead of refusing it
    ///
    /// Doubtful are a row of totals, an empty value, a number with a decimal comma, and the like.
    "verbatim": Switch [fits: |job| job.has_values || job.is_text],
        switch => |run, on| run.input.is_verbatim = on;
    /// Give each run N values, as {1}, {2} …, or N files with --per-file
    "max-args": Number "N" [short: "Nn", aliases: &["max-replace-args"], fits: |job| job.has_values],
        positive => |run, count| run.input.values_per_chunk = Some(count);
    /// Make chunks of about SIZE bytes, such as 64KiB, or SIZE integers of a range [default: chosen
    /// from samples]
    "block": Size "SIZE" [aliases: &["block-size"],
        excludes: &["per-file", "lines"], fits: |job| job.is_text || job.is_range],
        block => |run, size| run.input.block = Some(size);
    /// Make chunks of N lines, rows of CSV, or records of the options below
    ///
    /// A chunk of FASTA or FASTQ goes on to the end of its last record.
    "lines": Number "N" [excludes: &["per-file"], fits: |job| job.is_text],
        positive => |run, count| run.input.lines = Some(count);
    /// Split only between records of BYTES bytes each
    "records": Size "BYTES" [excludes: &["per-file", "delimiter", "format"],
        fits: |job| job.is_text], record => |run, bytes| run.input.record_bytes = Some(bytes);
    /// Split only after TEXT, such as ';', with \n, \r, \t, \0, \\ or \x1e
    "delimiter": Text "TEXT" [excludes: &["per-file", "format"], fits: |job| job.is_text],
        delimiter => |run, text| run.input.delimiter = Some(text.0);
    /// Split only before a line that begins with TEXT, such as '>'
    "recstart": Text "TEXT" [excludes: &CUTTING, fits: |job| job.is_text],
        delimiter => |run, text| run.input.record_start = Some(text.0);
    /// Expect TEXT before that of --recstart, instead of a line end
    ///
    /// With '', a record can begin anywhere. Alone, this is --delimiter.
    "recend": Text "TEXT" [excludes: &CUTTING, fits: |job| job.is_text],
        record_end => |run, text| run.input.record_end = Some(text.0);
    /// Split as csv, tsv, jsonl, fasta, fastq, lines or raw [default: auto]
    ///
    /// By default, essaim goes by name and content, unpacks gzip, zstd, bzip2 and xz, and never
    /// splits a file that is no text, such as Parquet. `raw` splits the bytes of any file at line
    /// feeds.
    "format": Text "FORMAT" [excludes: &["per-file"], fits: |job| job.is_text],
        format => |run, format| run.input.format = format;
    /// Give each chunk the file or folder PATH, as in `--in {}_R1.fq`
    ///
    /// The program finds it under the same path. With --native, other machines then get only the
    /// named files of your project, and a chunk that looks for others runs here. --transferfile and
    /// --basefile are other names for this option.
    "in": Texts "PATH" [aliases: &["transferfile", "tf", "basefile", "bf"]],
        path => |run, path| run.add_input(path);
    /// Give each chunk the files that its values name, as `--in {}` does
    "transfer": Switch, switch => |run, on| if on { run.add_input("{}".to_owned()) };
    /// Call the program NAME, in its arguments and in lists and messages
    "arg0": Text "NAME", program_name => |run, name| run.arg0 = Some(name);
    /// Set an environment variable, as in `--env SEED={}`, or pass yours on
    ///
    /// A native command is looked up in the PATH that this option sets.
    "env": Texts "NAME[=VALUE]", Variable::parse => Variable::add;
    /// Call the exported function NAME of a library (a WASI reactor)
    ///
    /// It must have no parameters. An integer that it returns is the status.
    "invoke": Text "NAME" [fits: |job| !job.is_native], text => |run, name| run.invoke = Some(name);
    /// Repeat the random numbers and the clock of WebAssembly [default: new numbers, and today]
    ///
    /// With a number such as 42, the clock starts in 2020; with 42@SECONDS, that long after 1970.
    /// `essaim explain` shows the SEED that repeats a job. Other chunks would get other numbers, so
    /// essaim waits for the end of a pipe, takes no samples, and divides no chunk.
    "seed": Text "SEED" [fits: |job| !job.is_native], seed => |run, seed| run.seed = Some(seed);
    /// Make the bits of NaN values identical on all processors
    ///
    /// Floating-point operations are then several times slower.
    "strict": Switch [fits: |job| !job.is_native],
        switch => |run, on| run.strict = on;
    /// Limit each chunk to TIME of CPU time
    ///
    /// The default holds only for WebAssembly: a native chunk has no limit. If you set one, a
    /// native chunk may also sleep only for that long.
    "timeout": Text "TIME" [default: "60s"],
        chunk_time => |run, time| run.limits.millis = Some(time.as_millis() as u64);
    /// Limit each chunk to SIZE of memory, as in 4GiB or {2}GiB
    ///
    /// With a high limit, fewer chunks may run at once. For native programs, and in a private swarm
    /// without checks, the default is only a first guess: a chunk gets more if a machine has it.
    "memory": Size "SIZE" [default: "512MiB"],
        memory => |run, size| {
            run.limits_memory = true;
            run.chunk_memory = size.clone().err();
            run.limits.memory_bytes = size.unwrap_or(run.limits.memory_bytes);
        };
    /// Let a chunk fail if it prints and saves more than SIZE
    ///
    /// In a private swarm, the default holds only if results are checked or combined into one.
    "max-output": Size "SIZE" [default: "64MiB"],
        chunk_output => |run, bytes| {
            run.limits.output_bytes = bytes;
            run.limits_output = true;
        };
    /// Limit each chunk to N WebAssembly instructions [default: no limit]
    ///
    /// This has the same effect on every machine, but slows the program.
    "fuel": Number "N" [fits: |job| !job.is_native],
        positive => |run, fuel| run.limits.fuel = Some(fuel.get());
    /// Stop the job after TIME of real time, such as 2h [default: no limit]
    ///
    /// The same command then continues it, a native one with --resume. Finished chunks do not run
    /// again, except with --no-cache, or if standard input was endless.
    "wall": Text "TIME" [conflicts: &["detach"]], wall_time => |run, time| run.wall = Some(time);
    /// Retry a failed chunk up to N times, each time on another machine
    ///
    /// With --native, the default is 0: as in a shell, a command that has failed has run.
    "retries": Number "N" [default: "1"],
        |word| number(word, 0..=100) => |run, count| run.retries = Some(count);
    /// Treat these exit statuses as success, besides 0: 0,1 for `grep`
    "ok": Text "STATUSES" [default: "0"], statuses => |run, statuses| run.ok = statuses;
    /// Stop after N failed chunks (`now,fail=N`), or go on (`never`)
    ///
    /// `soon,fail=N` also prints the outputs that have arrived. `never` lists the failed chunks at
    /// the end, and exits with status 1.
    "halt": Text "WHEN" [default: "now,fail=1"], halt => |run, halt| run.halt = halt;
    /// Check the results of other machines by computing them again
    ///
    /// A machine's outputs are printed once enough of them have proved right. This machine and
    /// those of `essaim peers --mine` are not checked. In a private swarm, the default is `own`.
    "trust": Text "RULE" [default: "audit", choices: &TRUST, fits: |job| !job.is_native],
        trust => |run, rule| run.trust = rule;
    /// Show that less than SHARE of other people's results is wrong
    ///
    /// This machine computes a random sample again: about 470 chunks for 1%, and ten times as many
    /// for 0.1%. The bound holds with 99 % confidence, however many machines lie. If a printed
    /// result was wrong, the job fails. It needs a core here, and reuses no earlier results.
    ///
    /// By default, the bound is 100 results, or 5% of a job with more than 2,000 chunks. 100% asks
    /// for nothing.
    "wrong-below": Text "SHARE" [fits: |job| !job.is_native],
        share => |run, share| run.wrong_below = Some(share);
    /// Run each chunk on N machines, which must all agree; replaces --trust
    "copies": Number "N" [default: "1", fits: |job| !job.is_native],
        |word| number(word, 1..=8) => |run, count| run.copies = count;
    /// Save the file that each chunk must write to PATH as FILE here
    ///
    /// Both can have placeholders, as in `--out-file 'small/{/}=/out.png'`. With --results, leave
    /// out `FILE=`. With --native, each chunk then begins in a folder of its own, as it does with
    /// --collect and --discard.
    "out-file": Texts "[FILE=]PATH",
        out_file => |run, file| run.out_files.push(file);
    /// Save the files in each chunk's folder PATH, if any, in DIR here
    "collect": Texts "[DIR=]PATH", out_folder => |run, folder| run.out_files.push(folder);
    /// Expect the file or folder PATH as a result, as in `--return {.}.mp4`
    ///
    /// For WebAssembly, `--return .` saves all that the chunks write, as if they ran here.
    "return": Texts "PATH", returned => |run, file| {
        run.out_files.push(file);
        run.has_trees = true;
    };
    /// Throw away the files that no option saves
    ///
    /// By default, those in a native chunk's own folder come to your working folder, and the job fails if a
    /// place is taken. A chunk of WebAssembly fails if it leaves one. Files in /tmp count only if
    /// there is no other result.
    "discard": Switch, switch => |run, on| run.discards = on;
    /// As --return, for a file that is also saved if the chunk fails
    "log": Texts "PATH" [fits: |job| job.is_native], returned => |run, file| {
        run.logs.push(run.out_files.len());
        run.out_files.push(file);
        run.has_trees = true;
    };
    /// Do the same as `--transfer --return PATH`
    "trc": Texts "PATH", returned => |run, file| {
        run.out_files.push(file);
        run.add_input("{}".to_owned());
    };
    /// Print all outputs, even if the program can combine them into one
    "no-reduce": Switch, switch => |run, on| run.no_reduce = on;
    /// Let the machines of a private swarm pass the job to their volunteers
    ///
    /// Whoever has such a link can then read the program and the inputs. The program sees the
    /// variable ESSAIM_ALLOW_BROWSERS=1.
    "allow-browsers": Switch,
        switch => |run, on| run.env.extend(on.then(|| (ALLOW_BROWSERS.into(), "1".into())));
    /// Delete the job on other machines if you stay away for TIME, up to 30d
    ///
    /// Without it, your own machines keep a detached job until you fetch or cancel it. All other jobs
    /// are kept for 7d.
    "keep": Text "TIME", keep => |run, time| run.keep = time;
    /// Run everything again, and save no results for later jobs
    ///
    /// By default, a chunk's result is reused if an earlier job had the same chunk with the same
    /// number, program, name, arguments, variables, data, output paths, --invoke, --strict, --seed
    /// and --ok. Its limits must not have been higher, nor its checks weaker. A chunk that was refused
    /// memory runs again with a higher --memory. Without --seed, a chunk that has read random bytes
    /// or the date runs again.
    ///
    /// An unfinished job is continued only if it had this option, too, and not with --detach.
    "no-cache": Switch, switch => |run, on| run.cache = !on;
};
