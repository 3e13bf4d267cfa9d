//! Test of the manifests that lists lead to.

use essaim_store::{Home, HomeError, SavedJob};
use essaim_test_support::saved::Person;
use essaim_test_support::{spawn, submitted, until};

#[test]
fn only_long_values_in_placeholders_need_a_newer_worker() {
    let person = Person::new();
    let home = person.0.dir.path().join("home");
    let long = "v".repeat(300);
    for (line, needs) in
        [("-- {} ::: v", 0), (&format!("::: {long}"), 0), (&format!("-- {{}} ::: {long}"), 1)]
    {
        let (mut process, events) = spawn(&mut person.command(&format!("--json @loop {line}")));
        let job = submitted(&events);
        process.0.kill().unwrap();
        process.0.wait().unwrap();
        // A process that the node was just starting has a copy of its lock.
        until("the home is free", || !matches!(Home::open(&home), Err(HomeError::InUse(_))));
        let home = Home::open(&home).unwrap();
        let saved = SavedJob::all(&home).unwrap().into_iter().find(|it| it.id().to_string() == job);
        assert_eq!(saved.unwrap().row().manifest.body.needs(), ["rows"][..needs], "{line}");
    }
}
