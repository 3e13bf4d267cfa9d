//! Test of the check that a worker makes before it joins.

use std::fs;

use essaim_test_support::{World, script};

#[test]
fn a_machine_that_cannot_compile_does_not_join() {
    let world = World::new("no-compiler");
    let home = world.dir.path().join("home");
    let config = crate::sandbox::sandbox_processes(1, &home.join("compiled"));
    fs::create_dir(&home).unwrap();
    let dies = world.dir.path().join("dies");
    let text = format!(
        "#!/bin/sh\n[ \"$2\" = check ] && exec '{}' \"$@\"\nkill -SYS $$",
        config.launch.program.display()
    );
    script(dies.clone(), &text);
    let mut broken = config.clone();
    broken.launch.program = dies;
    let check = |config| essaim_node::sandbox::check(&essaim_worker::Sandbox::Processes(config));
    assert!(check(config).is_ok());
    assert!(matches!(check(broken), Err(essaim_node::StartError::Sandbox(_))));
}
