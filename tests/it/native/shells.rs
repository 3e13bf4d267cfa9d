//! Tests that a native job means what its words would mean in the user's shell.

use essaim_test_support::{run, script, with_path};

use super::{author, open_folder, private, sh, text, worker};

#[test]
fn the_parameters_of_a_shell_are_its_own() {
    let world = private();
    let ran = sh(&world, &[], "echo \"${1}_R1 ${#}\"", &["liver", "(echo code)"]);
    assert!(!ran.stderr.contains("placeholder"), "{}", ran.stderr);
    assert_eq!(text(ran), "liver_R1 1\n(echo code)_R1 1\n");
    let ran =
        sh(&world, &["--header", ":"], "dose=x; echo ${dose}${1}${ESSAIM_SLOT:+y}", &["dose", "a"]);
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
    let echo = |options: &[&str], file| {
        let words = ["--per-file", "echo", file, "--", "{}"];
        run(author(&world, &[]).args(options).args(words), b"").well()
    };
    assert_eq!(text(echo(&[], &whole)), format!("{whole}\n"));
    let ran = echo(&["--discard"], "./a");
    assert!(ran.stdout == b"./a\n" && !ran.stderr.contains("other-name"), "{ran:?}");
    let message = echo(&["--discard"], &whole).event("other-name")["message"].to_string();
    assert!(message.contains(&format!("gets {whole} as {}", &whole[1..])), "{message}");
}

#[test]
fn a_command_on_a_worker_is_the_one_of_the_users_shell() {
    let world = private();
    let peer = worker(&world, &[]);
    let folder = open_folder(&world, "tools/bin");
    script(folder.join("tr"), "#!/bin/sh\necho own\n");
    let work = open_folder(&world, "work");
    script(work.join("work.sh"), "#!/bin/sh\ntr a b </dev/null\n");
    for words in [&["tr", "--", "a", "b"][..], &["sh", "--", "-c", "tr a b"], &["./work.sh"]] {
        let mut command = with_path(author(&world, &[&peer]), folder.clone());
        assert_eq!(
            text(run(command.current_dir(&work).args(words).args([":::", "a"]), b"")),
            "own\n"
        );
    }
}
