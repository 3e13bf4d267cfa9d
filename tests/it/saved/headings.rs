//! Headings of tables and of other formats: each chunk gets the whole one, or the run is refused.

use essaim_test_support::Streamed;
use essaim_test_support::saved::Person;

#[test]
fn a_heading_over_words_is_refused() {
    let person = Person::new();
    for text in [
        "name,city\nAnna,Lyon\nBert,Oslo\n",
        "email\na@b.org\nc@d.org\n",
        "land,2019,2020\nA,9,8\nB,7,6\n",
    ] {
        person.save("t.csv", text);
        person.is_refused("--lines 2 @through t.csv", &["t.csv may have a heading", "--header :"]);
        person.prints("--dry-run --lines 3 @through t.csv");
    }
    person.save("t.csv", "Anna,1.5\nBert,2.5\nCleo,3\n");
    person.prints("--dry-run --lines 2 @through t.csv");
}

#[test]
fn the_quotations_of_a_story_make_no_table() {
    let person = Person::new();
    let story =
        "It was late\n\"Come in\nand sit down\"\nSo she did\nThe end\n".repeat(50) + "\"Why\n";
    person.save("story", &story);
    assert_eq!(person.prints("--lines 7 @through story"), story);
}

#[test]
fn an_endless_table_with_a_heading_is_refused() {
    let person = Person::new();
    let mut job = Streamed::start(&mut person.command("--json @through"));
    job.write(b"id,n\na,1\nb,2\n");
    let (status, error) = job.ends("error");
    assert!(status == 2 && error["hint"].to_string().contains("--header :"), "{error}");
}

#[test]
fn each_chunk_of_vcf_and_sam_has_the_whole_heading() {
    let person = Person::new();
    let contigs = |line: &str| line.repeat(5_000);
    for (heading, row) in [
        (
            format!(
                "##fileformat=VCFv4.2\n{}#CHROM\tPOS\n",
                contigs("##contig=<ID=c,name=\"a,\">\n")
            ),
            "c\t7\n",
        ),
        (format!("@HD\tVN:1.6\n{}", contigs("@SQ\tSN:chr1\tLN:9000\n")), "r\t0\tACGT\t\"II,\n"),
        ("##gff-version 3\n##sequence-region c 1 9\n".to_owned(), "c\t.\tgene\t1\t9\n"),
    ] {
        person.save("calls", heading.clone() + row + row);
        let whole = heading.clone() + row + row;
        assert!(person.prints("--header : --out-header 1 --lines 1 @through calls") == whole);
        person.is_warned("--header : --lines 1 @through calls", &["--out-header 1 prints it once"]);
        let chunk = (heading + row).into_bytes();
        assert!(person.chunks("--header : --lines 1 calls", "") == [chunk.clone(), chunk]);
        person.is_refused("--header 1 --lines 1 @through calls", &["its chunks would get 1"]);
        person.prints("--dry-run --verbatim --header 1 --lines 1 @through calls");
        person.is_refused("--lines 2 @through calls", &["seems to have a heading"]);
    }
}

#[test]
fn a_heading_of_several_rows_is_refused() {
    let person = Person::new();
    person.save("t.csv", "# by a, b\n# on c, d\nid,dose\n1,2\n3,4\n");
    person.is_refused("--header : --lines 2 @through t.csv", &["--header 3 gives"]);
    person.save("t.csv", "id,dose\n-,mg\n1,2\n3,4\n");
    person.is_refused("--header : --lines 2 @through t.csv", &["--header 2 gives"]);
    person.save("t.csv", "#id,dose\n1,2\n3,4\n");
    person.prints("--dry-run --header : --lines 1 @through t.csv");
}

#[test]
fn a_pipe_that_pauses_in_its_heading_or_first_record_is_cut_like_a_file() {
    let person = Person::new();
    for (options, start, rest, chunks) in [
        (
            "--header : ",
            "##format\n",
            "#CHROM\n1\n2\n",
            "##format\n#CHROM\n1\n\n##format\n#CHROM\n2\n\n",
        ),
        ("", "@a\nAC", "\n+\nII\n@b\nA\n+\nI\n", "@a\nAC\n+\nII\n\n@b\nA\n+\nI\n\n"),
    ] {
        let mut job =
            Streamed::start(&mut person.command(&format!("--json --block 1 {options}@echo")));
        job.write(start.as_bytes());
        // The command would submit a pipe's first job after half a second.
        std::thread::sleep(std::time::Duration::from_millis(1_500));
        job.write(rest.as_bytes());
        job.prints(|output| output.len() >= chunks.len());
        job.prints(|output| {
            assert_eq!(String::from_utf8_lossy(output), chunks);
            true
        });
        assert_eq!(job.is_done().0, 0);
    }
}

#[test]
fn a_heading_of_any_length_is_printed_once_and_a_difference_is_shown() {
    let person = Person::new();
    let names = "name,".repeat(20_000);
    person.save("a", format!("{names}x\n1\n2\n"));
    person.save("b", format!("{names}y\n3\n"));
    let ran = person.run("--header 1 --out-header 1 --lines 1 @through a b", "");
    assert!(ran.stdout == format!("{names}x\n1\n2\n").as_bytes());
    assert!(
        ran.stderr.contains("name,y`, not `") && ran.stderr.contains("name,x`, in line 1"),
        "{}",
        ran.stderr
    );
}

#[test]
fn a_plain_heading_may_stand_above_a_long_cell() {
    let person = Person::new();
    let row = format!("1,\"{}\"\n", "one line, of a book; and so on\n".repeat(4_000));
    person.save("books.csv", format!("id,text\n{}", row.repeat(3)));
    let chunk = format!("id,text\n{row}").into_bytes();
    assert!(person.chunks("--header : --lines 1 books.csv", "") == vec![chunk; 3]);
}

#[test]
fn the_lines_of_a_heading_are_counted_as_the_table_is_cut() {
    let person = Person::new();
    for end in ["\n", "\r\n", "\r", "\r\r\n"] {
        person.save("t.csv", "My title\nname,city,n\nBo,Oslo,4\nCy,Rome,5\n".replace('\n', end));
        person.is_refused("--header : --lines 1 @through t.csv", &["--header 2 gives"]);
    }
}
