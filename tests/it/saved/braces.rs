//! Braces that look like placeholders: they work, or the run is refused or warned about.

use essaim_test_support::saved::Person;

#[test]
fn a_column_without_a_list_is_no_text() {
    let person = Person::new();
    person.save("runs.csv", "id,dose\na,1.5\n");
    for words in ["--dose {dose}", "--dose={dose}", "{1} {2}", "{1}.fq"] {
        person.is_refused(
            &format!("--csv --header : @args runs.csv -- {words}"),
            &["no placeholder", "::::"],
        );
    }
    person.is_refused(
        "--header : @args runs.csv -- out-{dose}.png",
        &["`{dose}` would stay", "::::"],
    );
    person.is_refused("@args -- {seed} ::: 1 2", &["`{seed}` is no placeholder"]);
    person.is_warned(
        "--dry-run --header : @args runs.csv -- out/{2}.png",
        &["`{2}` is no placeholder"],
    );
    let printed = person.prints(r"--header : @args runs.csv -- \{id} \{1} a{2}");
    assert!(printed.ends_with("{id}\n{1}\na{2}\nid,dose\na,1.5\n"), "{printed}");
}

#[test]
fn the_words_that_all_chunks_share_have_no_placeholders() {
    let person = Person::new();
    for option in ["--joblog log-", "--arg0 ", "-o out-", "--results "] {
        for braces in ["{}", "{#}", "{seed}", "{typo}"] {
            let line = format!("--header : {option}{braces} @args ::: seed 1");
            person.is_refused(&line, &["has a placeholder", "all chunks"]);
        }
    }
    assert!(person.prints(r"--env A=\{} @environment ::: 1").contains("A={}\0"));
    assert!(
        person.is_warned("--env A={} @environment 0..1", &["stays as it is"]).contains("A={}\0")
    );
}

#[test]
fn a_wrong_separator_is_named() {
    let person = Person::new();
    person.save("list", "a;1\nb;2\n");
    person.is_refused("@args -- {2} :::: list", &["only one value, such as `a;1`", "--colsep ';'"]);
    person.is_refused(
        "--colsep , @args -- {1} :::: list",
        &["no row has the separator", "--colsep ';'"],
    );
}
