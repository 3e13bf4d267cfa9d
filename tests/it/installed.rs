//! Tests of programs that are installed under a name. They run in every folder, are listed, and are
//! verified before each run.

use std::fs;

use serde_json::{Value, json};

use essaim_test_support::{Ran, World, guest, refused, run};

/// Runs a command of the test's author in the test's temporary folder.
#[track_caller]
fn essaim(world: &World, verb: &str, arguments: &[&str]) -> Ran {
    run(world.author(verb).args(arguments).current_dir(world.dir.path()), b"")
}

/// Creates a world in which the program `echo` is installed under the name `mirror`.
fn with_mirror(name: &str) -> World {
    let world = World::new(name);
    let file = world.file("mirror.wat", fs::read(guest("echo")).unwrap());
    essaim(&world, "install", &["mirror.wat"]).well();
    fs::remove_file(file).unwrap();
    world
}

/// Returns the only installed program, as `essaim programs` describes it.
#[track_caller]
fn installed(world: &World) -> Value {
    let [program] = <[Value; 1]>::try_from(essaim(world, "programs", &[]).well().values()).unwrap();
    program
}

#[test]
fn an_installed_program_runs_by_its_name_until_it_is_removed() {
    let world = with_mirror("installed");
    let before = installed(&world);
    assert_eq!((&before["name"], &before["compiled"]), (&json!("mirror"), &json!(false)));
    assert_eq!(before["bytes"], fs::metadata(guest("echo")).unwrap().len());
    assert_eq!(before["roles"], json!(["map"]));
    assert_eq!(before["imports"], json!(["fd_read", "fd_write"]));

    let ran = essaim(&world, "run", &["mirror", ":::", "a", "b"]).well();
    assert_eq!(ran.stdout, b"a\nb\n");
    assert_eq!(ran.event("submitted")["name"], "mirror");
    assert_eq!(installed(&world)["compiled"], true);

    essaim(&world, "uninstall", &["mirror"]).well();
    assert_eq!(essaim(&world, "programs", &[]).well().stdout, b"");
    let mut again = world.at(&world.dir.path().join("author"), "run");
    refused(again.args(["mirror", ":::", "a"]), 1, &["no program at mirror", "essaim programs"]);
}

#[test]
fn a_library_is_installed_without_the_name_of_a_function() {
    let world = World::new("installed-library");
    essaim(&world, "install", &[guest("library").to_str().unwrap(), "--as", "tools"]).well();
    assert_eq!(installed(&world)["functions"], json!(["print", "check"]));
    let printed = essaim(&world, "run", &["--invoke", "print", "tools", ":::", "a"]).well();
    assert_eq!(printed.stdout, b"a\n");
}

#[test]
fn a_damaged_program_does_not_run_and_can_be_replaced() {
    let world = with_mirror("damaged");
    let file = world.dir.path().join("author/programs/mirror.program");
    let mut content = fs::read(&file).unwrap();
    // In a comment, so that the program would still run.
    let comment = content.windows(3).position(|bytes| bytes == b";; ").unwrap();
    content[comment + 3] = b'?';
    fs::write(&file, content).unwrap();

    let message = |ran: &Ran, event: &str| ran.event(event)["message"].as_str().unwrap().to_owned();
    let ran = essaim(&world, "run", &["mirror", ":::", "a"]);
    assert_eq!((ran.status, ran.stdout.as_slice()), (1, &b""[..]));
    assert!(message(&ran, "error").contains("is damaged"), "{}", ran.stderr);
    let listed = essaim(&world, "programs", &[]).well();
    assert_eq!(listed.stdout, b"");
    assert!(message(&listed, "unusable-program").contains("is damaged"), "{}", listed.stderr);

    let echo = guest("echo");
    let install = ["--as", "mirror", echo.to_str().unwrap()];
    assert_eq!(essaim(&world, "install", &install).status, 1);
    essaim(&world, "install", &[&install[..], &["--force"]].concat()).well();
    assert_eq!(essaim(&world, "run", &["mirror", ":::", "a"]).well().stdout, b"a\n");
}

#[test]
fn a_program_in_the_current_folder_precedes_an_installed_one() {
    let world = with_mirror("shadowed");
    let shadowed = |ran: &Ran| ran.stderr.contains("shadowed-program");
    // A folder without a Cargo.toml is no program.
    let place = world.dir.path().join("mirror");
    fs::create_dir(&place).unwrap();
    let ran = essaim(&world, "run", &["mirror", ":::", "a"]).well();
    assert!(ran.stdout == b"a\n" && !shadowed(&ran), "{}", ran.stderr);

    fs::remove_dir(&place).unwrap();
    // This program prints no newline.
    fs::copy(guest("through"), &place).unwrap();
    let ran = essaim(&world, "run", &["mirror", ":::", "a"]).well();
    assert!(ran.stdout == b"a" && shadowed(&ran), "{}", ran.stderr);
}
