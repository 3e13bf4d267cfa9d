//! The key file.

use essaim_net::SwarmName;
use essaim_test_support::saved::{Person, forms};

#[test]
fn every_form_of_a_key_file_has_the_same_key() {
    let person = Person::new();
    let path = person.0.dir.path().join("lab.swarm");
    let swarm = "lab".parse::<SwarmName>().unwrap().with_new_key();
    swarm.write(&path).unwrap();
    let key = std::fs::read_to_string(&path).unwrap();
    let typed = format!("\n \"{}\" \r\n\r\n", key.trim());
    for form in forms(&key).into_iter().chain([typed.into()]) {
        std::fs::write(&path, &form).unwrap();
        assert_eq!(SwarmName::read(&path).unwrap(), swarm, "{}", form.escape_ascii());
    }
}
