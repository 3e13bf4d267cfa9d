//! Environment variables of chunks and steps mean what they mean in a shell.

use std::process::Command;

use essaim_test_support::http::Server;
use essaim_test_support::{World, run, script, with_path};
use serde_json::json;

use super::machines::on_each_machine;
use super::{author, fails, guest_of, open_folder, private, sh, text, with_script, worker};

/// Returns `essaim exec` for a step on this machine.
fn exec(world: &World) -> Command {
    let mut command = world.author("exec");
    command.args(["--cpus", "1"]).current_dir(world.dir.path());
    command
}

#[test]
fn a_worker_fills_the_placeholders_in_variables() {
    let world = private();
    let peer = worker(&world, &[]);
    let job = |line: &str| run(author(&world, &[&peer]).args(line.split(' ')), b"text\n");
    let ran = job(r"--env SEED={} --env B=\{}{%} --env C=\{} printenv -- SEED B C ::: 7 {%}");
    assert!(!ran.stderr.contains("value-on-stdin"), "{}", ran.stderr);
    assert_eq!(text(ran), "7\n{}1\n{}\n{%}\n{}1\n{}\n");
    assert_eq!(text(job("--env SLOT={%} printenv -- SLOT")), "1\n");
    assert_eq!(text(job(r"--env A=a{2}\{3}\{} printenv -- A")), "a{2}\\{3}\\{}\n");
    assert_eq!(text(job("-N 2 --env A={2} printenv -- A ::: a b c")), "b\n\n");
    fails(&job("--env A={} printenv ::: a ::: b"), &["--env A", "'{1} {2}'"]);
    let both = ["--env", "A={1} {2}", "printenv", "--", "A", ":::", "a", ":::", "b"];
    assert_eq!(text(run(author(&world, &[&peer]).args(both), b"")), "a b\n");
    fails(&job("--env PATH={} echo ::: /bin"), &["env -- PATH={} COMMAND"]);
    assert_eq!(text(job("env -- PATH={} printenv PATH ::: /usr/bin")), "/usr/bin\n");
}

#[test]
fn a_variable_leads_to_the_file_of_its_chunk() {
    let world = private();
    let file = world.file("a", "content");
    let options = ["--transfer", "--env", "FILE={}"];
    assert_eq!(text(sh(&world, &options, "cat $FILE", &[file.to_str().unwrap()])), "content");
}

#[test]
fn a_result_with_its_number_in_a_variable_serves_no_other_chunk() {
    let world = private();
    let job = |values| text(sh(&world, &["--cache", "--env", "N={#}"], "echo $1$N", values));
    assert_eq!(job(&["a", "b"]), "a1\nb2\n");
    assert_eq!(job(&["b", "a"]), "b1\na2\n");
}

#[test]
fn the_path_of_a_job_chooses_its_command() {
    let world = private();
    let tools = open_folder(&world, "tools");
    for name in ["echo", "rare"] {
        script(tools.join(name), "#!/bin/sh\necho own\n");
    }
    let path = format!("--env=PATH={}:/usr/bin:/bin", tools.display());
    let allowed = format!("--allow-read={}", tools.display());
    let peer = worker(&world, &[&allowed]);
    for name in ["echo", "rare"] {
        for path in [path.as_str(), "--env=PATH=tools:/usr/bin:/bin"] {
            assert_eq!(
                text(run(author(&world, &[&peer]).args([path, name, ":::", "a"]), b"")),
                "own\n"
            );
        }
    }
    for (name, output) in [("echo", "own\n"), ("rare", "own\n"), ("/bin/echo", "a\n")] {
        assert_eq!(text(run(exec(&world).args([&path, "--", name, "a"]), b"")), output);
    }
    let alone = World::new("path");
    let words = ["--env=PATH=/nowhere", "echo", ":::", "a"];
    fails(&run(author(&alone, &[]).args(words), b""), &["there is no command `echo`"]);
    fails(
        &run(guest_of(&alone, &[]).args(words), b""),
        &["no command `echo` in the PATH of --env"],
    );
    let ran = run(guest_of(&world, &[&peer]).args([&path, "rare", ":::", "a"]), b"");
    assert_eq!(text(ran), "own\n");
}

#[test]
fn the_path_of_a_job_chooses_the_environment_that_travels() {
    let world = private();
    open_folder(&world, "env/conda-meta");
    let commands = open_folder(&world, "env/bin");
    script(commands.join("expr"), "#!/bin/sh\necho own\n");
    let path = format!("--env=PATH={}:/usr/bin:/bin", commands.display());
    assert_eq!(text(sh(&world, &[&path], "expr $1", &["a"])), "own\n");
    let mut activated = with_path(author(&world, &[]), commands);
    activated.args(["--env=PATH=/usr/bin:/bin", "expr", "--", "{}", ":::", "a"]);
    assert_eq!(text(run(&mut activated, b"")), "a\n");
}

#[test]
fn a_name_alone_passes_the_value_of_the_shell_as_plain_text() {
    let world = private();
    let value = r"{} \{#} {%} {x}";
    let options = ["--env", "MINE", "--env", "UNSET_HERE"];
    let script = r#"printf %s "$MINE${UNSET_HERE+set}""#;
    let mut job = author(&world, &[]);
    with_script(job.args(options), script, &["a"]);
    let mut step = exec(&world);
    step.args(options).args(["--", "sh", "-c", script]);
    for mut command in [job, step] {
        let ran = run(command.env("MINE", value), b"");
        assert!(ran.event("no-variable").to_string().contains("export UNSET_HERE"));
        assert_eq!(text(ran), value);
    }
}

#[test]
fn a_client_gets_no_variable_of_the_node() {
    let world = World::new("passed");
    let server = Server::new(&world);
    let job = json!({ "range": "0..9", "options": ["--env", "NO_COLOR"] });
    let refusal = server.try_submit("environment", job).json(422);
    assert!(refusal.to_string().contains("write NO_COLOR=VALUE"), "{refusal}");
}

#[test]
fn openmp_is_limited_to_the_cores_unless_the_user_chooses_the_threads() {
    let world = private();
    let script = "echo ${OMP_THREAD_LIMIT-none}";
    assert_eq!(text(sh(&world, &[], script, &["a"])), "1\n");
    assert_eq!(text(sh(&world, &["--env", "OMP_NUM_THREADS=4"], script, &["a"])), "none\n");
    let step = run(exec(&world).args(["--", "printenv", "OMP_THREAD_LIMIT"]), b"");
    assert_eq!(text(step), "1\n");
}

#[test]
fn a_chunk_knows_its_user_even_without_a_local_account() {
    let account = text(run(Command::new("id").arg("-un"), b""));
    on_each_machine(|machine| {
        let lender = machine.lend(&[]);
        let mut command = machine.as_other_user(author(&machine.world, &[&lender]));
        command.current_dir(open_folder(&machine.world, "work")).env("USER", "ada");
        let ran = run(with_script(&mut command, "echo $USER; id -un", &["a"]), b"");
        assert_eq!(text(ran), format!("ada\n{account}"));
    });
}
