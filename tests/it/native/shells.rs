//! Tests that a native job means what its words would mean in the user's shell.

use essaim_test_support::{run, script, with_path};

use super::{author, open_folder, private, sh, text};

#[test]
fn the_parameters_of_a_shell_are_its_own() {
    let world = private();
    let ran = sh(&world, &[], "echo \"${1}_R1 ${#}\"", &["liver", "(echo code)"]);
    assert!(!ran.stderr.contains("placeholder"), "{}", ran.stderr);
    assert_eq!(text(ran), "liver_R1 1\n(echo code)_R1 1\n");
    let ran =
        sh(&world, &["--header", ":"], "dose=x; echo ${dose}${1}${TMPDIR:+y}", &["dose", "a"]);
    assert_eq!(text(ran), "xay\n");
}

#[test]
fn a_value_that_becomes_code_is_reported() {
    let world = private();
    let warning = |words: &[&str]| {
        let ran = run(author(&world, &[]).args(words).args([":::", "1"]), b"").well();
        ran.event("placeholder")["message"].as_str().unwrap().to_owned()
    };
    assert!(
        warning(&["env", "--", "sh", "-ec", "echo {}"]).contains("`echo {}` has a placeholder")
    );
    assert!(warning(&["echo", "--", "s/(a)/${1}/"]).contains("the braces in `${1}`"));
}

#[test]
fn a_program_gets_the_path_that_was_typed_or_the_user_is_told() {
    let world = private();
    let whole = world.file("a", "").display().to_string();
    let echo =
        |file| run(author(&world, &[]).args(["--per-file", "echo", file, "--", "{}"]), b"").well();
    let ran = echo("./a");
    assert!(ran.stdout == b"./a\n" && !ran.stderr.contains("other-name"), "{ran:?}");
    let message = echo(&whole).event("other-name")["message"].to_string();
    assert!(message.contains(&format!("gets {whole} as {}", &whole[1..])), "{message}");
}

#[test]
fn a_command_that_is_another_one_in_the_shell_is_reported() {
    let world = private();
    let folder = open_folder(&world, "venv/bin");
    script(folder.join("tr"), "#!/bin/sh\necho own\n");
    world.file("work.sh", "#!/bin/sh\necho a | tr a b\n");
    let job = |words: &[&str]| {
        let mut command = with_path(author(&world, &[]), folder.clone());
        run(command.args(words).args([":::", "a"]), b"").well()
    };
    let own = format!("your shell runs {}/tr as `tr`", folder.display());
    for words in [&["tr", "--", "a", "b"][..], &["sh", "--", "-c", "cat|tr a b"], &["./work.sh"]] {
        let message = job(words).event("other-command")["message"].to_string();
        assert!(message.contains(&own) && message.contains("/bin/tr on this machine"), "{message}");
    }
    let ran = job(&["--allow-read", folder.to_str().unwrap(), "tr"]);
    let message = ran.event("other-command")["message"].to_string();
    assert!(message.ends_with("chunks run each other machine's own\""), "{message}");
    assert_eq!(text(ran), "own\n");
    assert!(!job(&["sh", "--", "-c", "echo tr"]).stderr.contains("other-command"));
}
