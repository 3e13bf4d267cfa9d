//! Lists of values and of files.

use essaim_test_support::refused;
use essaim_test_support::saved::{Person, forms, packed};

#[test]
fn every_form_of_a_list_gives_the_same_values_and_file_names() {
    let person = Person::new();
    person.save("Zoë", "1");
    person.save("a b", "2");
    let clean = "Zoë\na b\n";
    for form in forms(clean).into_iter().chain([packed("gzip", clean)]) {
        person.save("list", &form);
        assert_eq!(person.prints("@echo :::: list"), clean, "{}", form.escape_ascii());
        assert_eq!(person.prints("--per-file --tag @echo --files-from list"), "Zoë\t1\na b\t2\n");
    }
    person.save("list", clean.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    person.is_refused("@echo :::: list", &["line 1", "zero byte", "--encoding utf-16le"]);
    person.is_refused("@echo --files-from list", &["zero bytes", "--encoding utf-16le"]);
    assert_eq!(person.prints("--encoding utf-16le @echo :::: list"), clean);
    person.save("list", format!("{clean}\x1a"));
    person.is_refused("@echo :::: list", &["list", "Ctrl-Z"]);
    person.save("list", "\n  Zoë \t\n \n\"a b\"\n");
    assert_eq!(person.prints("--per-file @echo --files-from list"), "1\n2\n");
    person.save("list", "Files:\nZoë\n");
    refused(
        &mut person.command("@echo --files-from list"),
        1,
        &["list, line 1: there is no file Files:"],
    );
}

#[test]
#[cfg(linux)]
fn the_entries_of_a_list_are_bytes() {
    let person = Person::new();
    let prints = |line| person.run(line, "").well().stdout;
    for (name, content) in [(&b"a\xe9 b"[..], "1"), (b"a\nb\r", "2"), (b"c", "3")] {
        let name = essaim_os::file::name_of_bytes(name);
        std::fs::write(person.0.dir.path().join(name), content).unwrap();
    }
    person.save("list", b"a\xe9 b\r\n\nc");
    assert_eq!(prints("--verbatim @echo :::: list"), b"a\xe9 b\n\nc\n");
    assert_eq!(prints("--per-file @echo --files-from list"), b"1\n3\n");
    person.save("list", "a\nb\r\0c\0");
    assert_eq!(prints("--null @echo :::: list"), b"a\nb\r\nc\n");
    assert_eq!(prints("--null --per-file @echo --files-from list"), b"2\n3\n");
    for (list, options, words) in [
        ("a\0b\0", "@echo", "add --null"),
        (&"name\n".repeat(1_000), "--null @echo", "without --null"),
        ("", "@echo", "there are no names in"),
        ("\n\n", "@echo", "there are no names in"),
        ("\0", "--null @echo", "there are no names in"),
    ] {
        person.save("list", list);
        person.is_refused(&format!("{options} --files-from list"), &[words]);
    }
}

#[test]
fn a_byte_order_mark_is_no_part_of_an_output_file_s_name() {
    let person = Person::new();
    person.save("list", "\u{feff}a\r\n");
    person.save("data", "content");
    person.prints("--data data --out-file {}.txt=/out @copy -- /data /out :::: list");
    assert_eq!(std::fs::read(person.0.dir.path().join("a.txt")).unwrap(), b"content");
}

#[test]
fn another_encoding_is_named_with_its_line() {
    let person = Person::new();
    person.save("Zoë", "1");
    person.save("list", b"Zo\xeb\r\n");
    let words = ["list, line 1", "--encoding windows-1252"];
    person.is_refused("@echo -- {} :::: list", &words);
    refused(&mut person.command("@echo --files-from list"), 1, &words);
    assert_eq!(person.prints("--encoding windows-1252 @echo :::: list"), "Zoë\n");
    assert_eq!(person.prints("--encoding latin1 --per-file @echo --files-from list"), "1\n");
    person.is_refused("@echo :::: list", &words);
}

#[test]
fn empty_lines_and_spaces_in_a_plain_list_need_an_option() {
    let person = Person::new();
    person.save("list", "a\n\n b\n");
    assert_eq!(
        person.is_doubted("@echo :::: list", &["list, line 2", "--no-run-if-empty"]),
        "a\n\n b\n"
    );
    person.is_refused("-r @echo :::: list", &["list, line 3", "--trim lr"]);
    assert_eq!(person.prints("-r --trim lr @echo :::: list"), "a\nb\n");
    assert_eq!(person.prints("-r --trim n @echo :::: list"), "a\n b\n");
    person.is_refused("-r --trim n @echo :::: list :::+ 1 2", &["list, line 2 is empty"]);
    let words = ["list 2 has 1 value", "a list with 2"];
    assert_eq!(person.is_doubted("@echo ::: a b :::+ 1", &words), "a\t1\n");
}

#[test]
fn long_values_reach_the_program_its_tags_and_its_arguments() {
    let person = Person::new();
    let long = "v".repeat(3_000);
    person.save("list", format!("{long},b\n"));
    assert_eq!(person.prints("@echo :::: list"), format!("{long},b\n"));
    let output = person.prints("--csv @args -- {2} {1} :::: list");
    assert_eq!(output, format!("args\nb\n{long}\n{long}\tb"));
    assert_eq!(
        person.prints("--csv --tag @echo -- {2} :::: list"),
        format!("{long} b\t{long}\tb\n")
    );
    person.save("list", "v".repeat(70_000));
    person.is_refused("@echo :::: list", &["70000 bytes", "--per-file"]);
}

#[test]
#[cfg(linux)]
fn twenty_million_values_are_refused_in_little_memory() {
    let person = Person::new();
    person.save("list", "1\n".repeat(20_000_000));
    for line in ["@echo :::: list", "@echo --files-from list"] {
        let mut limited =
            essaim_test_support::in_shell("ulimit -v 1000000; exec \"$@\"", &person.command(line));
        refused(limited.current_dir(person.0.dir.path()), 2, &["list has", "at most 1048576"]);
    }
}

#[test]
fn a_workbook_is_no_list() {
    let person = Person::new();
    person.save("runs.xlsx", b"PK\x03\x04\x14\0\x06\0");
    person.is_refused(
        "--csv @echo :::: runs.xlsx",
        &["runs.xlsx is a zip archive", "save it as CSV"],
    );
}
