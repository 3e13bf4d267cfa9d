//! Tests of the help texts. The files in `tests/help` contain them as a person sees them, on a
//! terminal with 80 columns and on one with 120.
//!
//! After a text has changed, run `TRYCMD=overwrite tests/run --test it help::` and read the
//! changes.

use std::process::Command;

use essaim_test_support::{World, essaim, guest, refused, root, run};
use snapbox::{Assert, Data};

/// Headings of the sections that many long helps share. Only the files of `jobs` contain their text.
const COMMON: [&str; 2] = [
    "Options for all commands (`essaim help` has details):",
    "Network options (`essaim help` has details):",
];

/// Returns the help text of a command such as `swarm new`. The name of `essaim` itself is empty.
/// Without a terminal, the variable `COLUMNS` sets the width.
fn help(world: &World, verb: &str, option: &str, columns: usize) -> String {
    let mut words = verb.split(' ').filter(|word| !word.is_empty()).chain([option]);
    let mut command = match words.next().unwrap() {
        // These take no options of essaim behind them.
        "parallel" | "help" => Command::new(essaim()),
        first => world.bare(first),
    };
    command.args([verb, option].into_iter().find(|word| ["parallel", "help"].contains(word)));
    let ran =
        run(command.args(words).env_remove("ESSAIM_HOME").env("COLUMNS", columns.to_string()), b"")
            .well();
    let text = String::from_utf8(ran.stdout).unwrap();
    let is_wide = |line: &&str| line.chars().count() > columns;
    assert_eq!(text.lines().find(is_wide), None, "a line of `essaim {verb} {option}`");
    text
}

/// Returns the names of all subcommands of `verb`, and of their subcommands.
fn verbs(world: &World, verb: &str) -> Vec<String> {
    let text = help(world, verb, "--help", 120);
    let lines = text.split("\n\n").filter(|part| part.starts_with("Commands")).flat_map(str::lines);
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = names.filter(|name| !name.is_empty() && *name != "help");
    names
        .map(|name| format!("{verb} {name}").trim().to_owned())
        // The options of `bench run` are those of `run`.
        .filter(|name| name != "bench run")
        .flat_map(|name| [vec![name.clone()], verbs(world, &name)].concat())
        .collect()
}

/// Returns the examples at the end of a help text.
fn examples(text: &str) -> Option<&str> {
    text.split_once("\nExamples:\n")?.1.split("\n\n").next()
}

#[test]
fn the_help_is_as_in_the_files() {
    const WIDTHS: [usize; 2] = [80, 120];
    let world = World::new("help");
    let texts = |verb: &str| {
        WIDTHS.map(|columns| ["-h", "--help"].map(|option| help(&world, verb, option, columns)))
    };
    let common = texts("jobs").map(|[_, long]| {
        let [general, network] = COMMON.map(|heading| long.find(heading).unwrap());
        [&long[general..network], &long[network..]].map(|section| section.trim().to_owned())
    });
    let all = verbs(&world, "");
    assert!(all.len() > 20 && all.iter().any(|verb| verb == "swarm new"), "{all:?}");
    let assert = Assert::new().action_env("TRYCMD");
    for verb in all.iter().map(String::as_str).chain([""]) {
        let [narrow, wide] = texts(verb);
        assert_eq!(examples(&narrow[0]), examples(&wide[0]), "an example of `{verb}` is wrapped");
        for ((columns, texts), common) in WIDTHS.iter().zip([narrow, wide]).zip(&common) {
            let mut shown = String::new();
            for (option, mut own) in ["-h", "--help"].into_iter().zip(texts) {
                for (heading, section) in COMMON.iter().zip(common).filter(|_| verb != "jobs") {
                    own = own.replace(section, &format!("({heading} see jobs)"));
                }
                let command = ["essaim", verb, option].join(" ").replace("  ", " ");
                shown.push_str(&format!("$ {command}\n{own}\n"));
            }
            if verb.is_empty() {
                shown.push_str(&format!("$ essaim help\n{}", help(&world, "", "help", *columns)));
            }
            let name = if verb.is_empty() { "essaim" } else { verb }.replace(' ', "-");
            let path = root().join(format!("tests/help/{name}-{columns}.txt"));
            assert.eq(Data::text(shown), Data::read_from(&path, None).raw());
        }
    }
}

#[test]
fn each_short_help_fits_one_screen() {
    let world = World::new("help-short");
    for verb in verbs(&world, "").iter().map(String::as_str).chain(["", "bench run"]) {
        let text = help(&world, verb, "-h", 80);
        assert!(text.lines().count() <= 24, "{} lines:\n{text}", text.lines().count());
    }
}

#[test]
fn only_commands_that_use_the_network_show_its_options() {
    let world = World::new("help-network");
    let mut online = verbs(&world, "");
    // `World::bare` gives network options to each command, so all of them accept these.
    online.retain(|verb| help(&world, verb, "--help", 100).contains("--listen <ADDR>"));
    assert_eq!(
        online.join(" "),
        "run spread exec bench jobs attach cancel pair peers serve join service install doctor"
    );
    assert!(help(&world, "swarm show", "-h", 100).contains("--swarm <NAME>"));
}

#[test]
fn a_guessed_verb_leads_to_the_real_one() {
    let world = World::new("help-names");
    for (guess, verb) in [("finish", "stop"), ("ls", "jobs"), ("kill", "cancel"), ("gc", "clean")] {
        refused(&mut world.bare(guess), 2, &[&format!("essaim {verb} ")]);
    }
}

#[test]
fn the_spellings_of_gnu_parallel_work_although_the_help_hides_them() {
    let world = World::new("help-spellings");
    let text = help(&world, "run", "--help", 100);
    let mut command = world.alone("run");
    run(command.args(["--dryrun", "--block-size", "1k"]).arg(guest("echo")), b"a\n").well();
    assert!(!text.contains("--dryrun") && !text.contains("--block-size"), "{text}");
}
