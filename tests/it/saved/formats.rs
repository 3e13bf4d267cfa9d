//! Compressed inputs, the recognition of formats, and headings for each chunk.

use std::fmt::Write;
use std::process::Command;

use essaim_test_support::saved::{Person, packed, packers};
use essaim_test_support::{Streamed, noise, refused, run};

fn lines(count: u32) -> String {
    (0..count).fold(String::new(), |mut text, number| {
        writeln!(text, "line {number}").unwrap();
        text
    })
}

#[test]
fn compressed_files_and_pipes_are_unpacked_with_all_their_members() {
    let person = Person::new();
    let text = lines(30_000);
    for packer in packers() {
        let (one, two) = text.split_at(100_003);
        let members = [packed(packer, one), packed(packer, two)].concat();
        person.save("log", &members);
        person.save("empty", packed(packer, ""));
        let (output, messages) = person.told("--lines 1000 @through empty log log");
        assert_eq!(output, text.repeat(2), "{packer}");
        let name = packer.replace("bgzip", "gzip");
        assert!(
            messages.contains("60 chunks (")
                && messages.contains(&format!("{name}, by whole lines")),
            "{messages}"
        );
        assert_eq!(person.run("@through", &members).well().stdout, text.as_bytes(), "{packer}");
        person.save("short", &members[..members.len() - 40]);
        refused(&mut person.command("@through short"), 1, &["cannot unpack short", "damaged"]);
    }
}

#[test]
fn whatever_the_tool_of_a_format_reads_is_unpacked() {
    let person = Person::new();
    let text = lines(1_000);
    let with = |tool: &str, option: &str| {
        run(Command::new(tool).arg(option), text.as_bytes()).well().stdout
    };
    let padded = |packer| [packed(packer, &text), vec![0; 512]].concat();
    let skipped = [&b"\x5e\x2a\x4d\x18\x01\0\0\0\n"[..], &packed("zstd", &text)].concat();
    let dictionary = with("xz", "--lzma2=dict=512MiB,mf=hc3");
    let files = [with("zstd", "--long=31"), skipped, with("xz", "--format=lzma"), dictionary];
    for (nth, file) in files.into_iter().chain(["gzip", "bzip2", "xz"].map(padded)).enumerate() {
        assert!(person.run("--lines 500 @through", file).well().stdout == text.as_bytes(), "{nth}");
    }
}

#[test]
fn an_unknown_binary_file_is_not_cut() {
    let person = Person::new();
    let pickle = [b"\x80\x04\x95\x11\x27\0\0", lines(1_000).as_bytes()].concat();
    for file in [pickle, [&b"P5 640 480 255\n"[..], &noise(9_000)].concat()] {
        person.save("file", &file);
        person.is_warned("--dry-run @through file", &["file is no text", "--per-file"]);
        assert!(person.chunks("--block 100 file", "") == [file]);
    }
    #[cfg(unix)]
    person.is_refused("@through /dev/zero", &["is no text", "--records"]);
}

#[test]
fn a_long_first_read_does_not_hide_the_format() {
    let person = Person::new();
    let long = "A".repeat(70_000);
    let reads = [format!("@a\n{long}\n+\n{long}\n"), "@b\nA\n+\nI\n".to_owned()];
    assert!(person.chunks("--block 1", reads.concat()) == reads.map(String::into_bytes));
}

#[test]
fn a_document_is_not_cut() {
    let person = Person::new();
    for document in [
        "[\n  {\n    \"id\": 1,\n    \"a\": 2\n  }\n]\n",
        "{\r\n  \"a\": NaN,\r\n  \"b\": 2\r\n}\r\n",
        "<?xml version=\"1.0\"?>\n<a>\n<b/>\n</a>\n",
    ] {
        assert_eq!(person.chunks("--lines 2", document), [document.as_bytes()]);
        assert!(person.chunks("--lines 2 --format lines", document).len() > 1);
    }
    let long = format!("[{}0]\n", "{\"id\": 1},\n".repeat(100_000));
    person.save("long", &long);
    person.is_warned("--dry-run @through long", &["long is JSON over several lines", "jq -c"]);
    assert!(person.chunks("long", "") == [long.into_bytes()]);
    let mut endless = Streamed::start(&mut person.command("--json @through"));
    endless.write(b"[\n{\"id\": 1},\n{\"id\": 2},\n");
    assert_eq!(endless.ends("error").0, 2);
}

#[test]
fn a_stray_quotation_mark_is_refused_with_its_line() {
    let person = Person::new();
    let rows = "t\t\"two\nlines\" \t1\n".repeat(10_000);
    for end in ["", "t\t\"Low\t3\n"] {
        person.save("t.tsv", format!("id\tname\tn\n{rows}t\t\"Heroes\t1\nt\tb\t2\n{end}"));
        let words = ["t.tsv, line 20002: a quotation mark", "--format lines"];
        person.is_refused("--header : --lines 99 @through t.tsv", &words);
        person.prints("--dry-run --format lines --header : --lines 99 @through t.tsv");
    }
}

#[test]
fn some_options_get_the_bytes_unchanged() {
    let person = Person::new();
    let gzip = packed("gzip", lines(1_000));
    person.save("log.gz", &gzip);
    for option in ["--per-file", "--records=7", "--format=raw"] {
        assert_eq!(person.run(&format!("{option} @through log.gz"), "").well().stdout, gzip);
    }
    let frame = [&(gzip.len() as u32).to_le_bytes()[..], &gzip].concat();
    person.save("frame.gz", packed("gzip", frame));
    refused(&mut person.command("@frames frame.gz"), 1, &["of the program's `split`"]);
}

#[test]
fn a_small_file_that_unpacks_without_end_stops_at_the_limit() {
    let person = Person::new();
    let member = packed("gzip", vec![b'\n'; 16 << 20]);
    person.save("bomb.gz", member.repeat(64));
    let words = ["bomb.gz unpacks to more than 256.0 MiB and 500 times its size", "gzip -dc"];
    refused(&mut person.command("@through bomb.gz"), 1, &words);
}

#[test]
fn a_file_that_is_no_text_is_refused_unless_the_user_says_how_to_cut_it() {
    let person = Person::new();
    for (start, name) in [
        (&b"PAR1\x15\x04\0\n"[..], "Parquet"),
        (b"PK\x03\x04\x14\0\n", "xlsx"),
        (b"\x89PNG\r\n\x1a\n\0\0", "PNG"),
        (b"\xff\xd8\xff\xe0\0\x10", "JPEG"),
        (b"\xff\xfea\0\n\0", "UTF-16"),
    ] {
        person.save("file", start);
        person.is_refused("--lines 1 @through file", &[name, "--per-file", "--format lines"]);
        person.is_refused("--csv @through file", &[name]);
        person.save("file.gz", packed("gzip", start));
        person.is_refused("@through file.gz", &[name]);
        assert_eq!(person.run("--format raw @through file", "").well().stdout, start);
        assert_eq!(person.run("--format lines @through file.gz", "").well().stdout, start);
        assert_eq!(person.run("--records 2 @through file", "").well().stdout, start);
    }
}

#[test]
fn the_first_message_names_the_format_and_records_stay_whole() {
    let person = Person::new();
    for (name, records) in [
        ("CSV", ["id,note\r\n", "1,\"two\r\nlines\"\r\n", "2,\"\"\"\n\"\r\n"]),
        ("CSV", ["id;note\r", "1;\"two\nlines\"\r", "2;5\" disk\r"]),
        ("CSV", ["id, note\n", "1, \"two\nlines\"\n", "2,  \"\n\"\n"]),
        ("TSV", ["id\tnote\n", "1\t\"two\nlines\"\n", "2\t\n"]),
        ("JSON Lines", ["{\"a\": \"b,\"}\n", "{\"a\": \",\\\"\"}\n", "{}\n"]),
        ("FASTA", [">a\nAC\nGT\n", ">b > c\nAC\n\n", ">d\nA"]),
        ("FASTQ", ["@a\nAC\n+\n@I\n", "@b\nAC\nGT\n+b\n+I\n@I\n", "@c\nA\n+\n@\n"]),
    ] {
        let text = records.concat();
        assert_eq!(
            person.chunks("--block 1 --header 0", &text),
            records.map(str::as_bytes),
            "{name}"
        );
        let messages =
            person.run("--dry-run --header 0 @through", packed("gzip", &text)).well().stderr;
        assert!(messages.contains(&format!(" gzip, {name}, by whole")), "{messages}");
        let lines = text.split_inclusive('\n').count();
        assert_eq!(person.chunks("--block 1 --format raw", &text).len(), lines, "{name}");
    }
}

#[test]
fn recstart_keeps_the_start_with_its_record() {
    let person = Person::new();
    let text = "# a # b\n1\n# c\n";
    assert_eq!(person.chunks("--lines 1 --recstart #", text), [&b"# a # b\n1\n"[..], b"# c\n"]);
    let anywhere = person.chunks("--lines 1 --recstart # --recend=", text);
    assert_eq!(anywhere, [&b"# a "[..], b"# b\n1\n", b"# c\n"]);
    person.save("long", lines(200_000));
    person.is_warned("--dry-run --block 1KiB --recstart # @through long", &["long is one chunk"]);
}

#[test]
fn each_chunk_begins_with_the_heading_of_its_file_and_the_output_has_it_once() {
    let person = Person::new();
    person.save("a.csv", "\u{feff}id,\"two\nlines\"\n1,a\n2,b\n3,c\n");
    person.save("b.csv.gz", packed("gzip", "id,other\n4,d\n"));
    let heading = "\u{feff}id,\"two\nlines\"\n";
    let expected =
        [format!("{heading}1,a\n2,b\n"), format!("{heading}3,c\n"), "id,other\n4,d\n".into()];
    assert_eq!(
        person.chunks("--header : --lines 2 a.csv b.csv.gz", ""),
        expected.map(String::into_bytes)
    );
    let text = format!("Title\nid\n{}", lines(50_000));
    person.save("long", &text);
    assert_eq!(person.prints("--header 2 --out-header 2 @through long"), text);
    assert_eq!(person.prints("--header 2 --out-header 2 --block 300 @through long"), text);
    let ran = person.run("--out-header 1 --lines 1 @through", "a\nb\n");
    assert_eq!((ran.status, &ran.stdout[..]), (1, &b"a\n"[..]));
    assert!(ran.stderr.contains("chunk 1 begins with another heading"), "{}", ran.stderr);
}

#[test]
fn the_tables_of_several_files_become_one() {
    let person = Person::new();
    person.save("a.csv", "id,\"two\nlines\"\n1,2");
    person.save("b.csv", "\u{feff}id,\"two\r\nlines\"\r\n3,4\r\n");
    let output = person.prints("--header : --out-header 1 @through a.csv b.csv");
    assert_eq!(output, "id,\"two\nlines\"\n1,2\n3,4\r\n");
    for title in ["sep=;\r\n", "Runs;\r\n"] {
        person.save("c.csv", format!("{title}a;b\r\n1;2\r\n"));
        person.is_refused("--header : @through c.csv", &["c.csv, line 1", "--header 2 gives"]);
    }
}

#[test]
fn a_heading_that_only_the_first_chunk_gets_is_refused() {
    let person = Person::new();
    person.save("t.csv", "id,n\na,1\nb,2\n");
    person.is_refused("--lines 2 @through t.csv", &["t.csv seems to have a heading", "--header :"]);
    assert_eq!(person.prints("--lines 2 --header 0 @echo t.csv"), "id,n\na,1\n\nb,2\n\n");
}

#[test]
fn a_failed_chunk_with_a_heading_names_its_own_lines() {
    let person = Person::new();
    person.save("rows", "a long heading\n1\n2\n3\n?\n5\n");
    let ran = person.run("--header 1 --lines 2 @uneven rows", "");
    assert!(ran.stderr.contains("chunk 1 (rows, lines 4–5) failed"), "{}", ran.stderr);
}

#[test]
fn an_endless_table_keeps_its_heading_and_its_quoted_cells() {
    let person = Person::new();
    let mut job = Streamed::start(&mut person.command("--json --format csv --header : @echo"));
    job.write(b"id,note\n1,a\n2,\"b\n");
    job.prints(|output| output == b"id,note\n1,a\n\n");
    job.write(b"c\"\n");
    job.prints(|output| output == b"id,note\n1,a\n\nid,note\n2,\"b\nc\"\n\n");
    assert_eq!(job.is_done().0, 0);
}

#[test]
fn a_long_compressed_pipe_is_run_while_it_is_unpacked() {
    let person = Person::new();
    let mut job = Streamed::start(&mut person.command("--json @through"));
    let member = packed("gzip", "a\nb\n");
    job.write(&member);
    job.prints(|output| output == b"a\nb\n");
    job.write(&member);
    job.prints(|output| output == b"a\nb\na\nb\n");
    assert_eq!(job.is_done().0, 0);
}
