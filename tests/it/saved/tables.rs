//! Tables of values, and tables of results.

use essaim_test_support::saved::{Person, forms};

const CLEAN: &str = "name,city,n\nZoë,\"Lyon, France\",3\nBo,\"two\nlines\",4\n";
const ROWS: &str = "Zoë\tLyon, France\t3\nBo\ttwo\nlines\t4\n";

#[test]
fn every_form_of_a_table_gives_the_same_rows() {
    let person = Person::new();
    let mut all = forms(CLEAN);
    all.extend([
        "name;city;n\nZoë;Lyon, France;3\nBo;\"two\nlines\";4\n",
        "name\tcity\tn\nZoë\tLyon, France\t3\nBo\t\"two\nlines\"\t4\n",
        "sep=|\nname|city|n\nZoë|Lyon, France|3\nBo|\"two\nlines\"|4\n",
        "\n name , city,n ,,\n\nZoë , \"Lyon, France\" ,3\u{a0},,\n,,,,\n\"Bo\",\"two\nlines\",\"4\",,\n \n",
    ].map(Vec::from));
    for form in all {
        person.save("t.csv", &form);
        assert_eq!(
            person.prints("--csv --header : @echo :::: t.csv"),
            ROWS,
            "{}",
            form.escape_ascii()
        );
    }
    person.save("t.csv", "a;1;;\n\nb;2;;\n");
    assert_eq!(person.prints("--csv @echo :::: t.csv"), "a\t1\nb\t2\n");
}

#[test]
fn the_heading_names_the_columns_also_below_a_title() {
    let person = Person::new();
    for title in ["Runs\n", "Runs,,\n,,\n"] {
        person.save("t.csv", format!("{title}name,city,n\nZoë,a/b.txt,3\n"));
        let line = "--csv --header : @args -- {n} {city/.} {1} :::: t.csv";
        let output = person.is_warned(line, &["this is the heading, and the title above"]);
        assert_eq!(output, "args\n3\nb\nZoë\nZoë\ta/b.txt\t3");
    }
    person.save("t.csv", "Ann,x,1\nname,city,n\nZoë,a/b.txt,3\n");
    person.is_refused(
        "--csv --header : @echo -- {n} :::: t.csv",
        &["line 1: it stands above", "--header 2"],
    );
    assert_eq!(person.prints("--csv --header 2 @echo :::: t.csv"), "Zoë\ta/b.txt\t3\n");
    person.save("t.csv", "Runs, May\nname,city,n\nZoë,a,3\n");
    person.is_refused("--csv --header : @echo :::: t.csv", &["t.csv, line 2", "--header N"]);
    person.is_refused("--csv --header 2 @echo -- {City} :::: t.csv", &["{name} {city} {n}"]);
    let output = person.prints("--header : @args -- {b}{a} ::: a 1 ::: b x");
    assert_eq!(output, "args\nx1\n1\tx");
    person.is_refused("--header : @echo ::: 1 2", &["list 1, value 1", "::: seed 1 2"]);
}

#[test]
fn no_row_is_taken_for_the_heading_by_a_guess() {
    let person = Person::new();
    for (table, settled, rows) in [
        ("Name,\nParis,capital\nRome,old\n", "--header 1", "Paris\tcapital\nRome\told\n"),
        ("name,,\nx,2,3\ny,4,5\n", "--header 1", "x\t2\t3\ny\t4\t5\n"),
        ("Towns\nname,kind\nRome,old\n", "--header 2", "Rome\told\n"),
        ("dose\n1,5\n2,5\n", "--header : --colsep ; --verbatim", "1,5\n2,5\n"),
    ] {
        person.save("t", table);
        let words = ["t, line 1", "--header 1", "--header 2", "--colsep ';'"];
        person.is_refused("--csv --header : @echo :::: t", &words);
        assert_eq!(person.told(&format!("--csv {settled} @echo :::: t")).0, rows);
    }
}

#[test]
fn a_heading_or_a_sum_is_not_run_as_values_unasked() {
    let person = Person::new();
    person.save("t.csv", CLEAN);
    person.is_refused("--csv @echo :::: t.csv", &["t.csv, line 1", "--header :"]);
    person.is_refused("--csv @echo -- {city} :::: t.csv", &["`{city}` would stay as it is"]);
    assert_eq!(
        person.prints("--csv --header 0 @echo :::: t.csv"),
        format!("name\tcity\tn\n{ROWS}")
    );
    person.save("t.csv", "name,n\na,1\nTotal,1\n");
    let output =
        person.is_doubted("--csv --header : @echo :::: t.csv", &["line 3: it looks like a sum"]);
    assert_eq!(output, "a\t1\nTotal\t1\n");
    person.save("t.csv", "name,n\na,1\nname,n\nb,2\n");
    person.is_doubted("--csv --header 1 @echo :::: t.csv", &["line 3: the heading is repeated"]);
}

#[test]
fn colsep_splits_as_gnu_parallel_does_and_doubts_quotes() {
    let person = Person::new();
    person.save("t", "b,Oslo,4\na,\"Lyon, France\",3\nc,Rome,5\n");
    let output = person.is_doubted("--colsep , @echo :::: t", &["t, line 2: quotation", "--csv"]);
    assert_eq!(output, "b\tOslo\t4\na\t\"Lyon\tFrance\"\t3\nc\tRome\t5\n");
    assert_eq!(
        person.prints("--colsep , --csv @echo :::: t"),
        "b\tOslo\t4\na\tLyon, France\t3\nc\tRome\t5\n"
    );
}

#[test]
fn blank_rows_are_skipped_and_a_short_row_is_an_error_before_the_job() {
    let person = Person::new();
    for option in ["--csv", "--colsep=,"] {
        let line = format!("{option} @args -- --n {{3}} --m {{2}} :::: t");
        person.save("t", "\na,1,x\n,,\nb,2,\n\n");
        assert_eq!(
            person.prints(&line),
            "args\n--n\nx\n--m\n1\na\t1\txargs\n--n\n\n--m\n2\nb\t2\t"
        );
        person.save("t", format!("{}\nb,2\n", "a,1,x\n".repeat(99)));
        person.is_refused(&line, &["t, line 101: it has 2 columns, but most rows have 3"]);
    }
}

#[test]
fn a_long_row_cannot_shift_the_values_of_the_next_list() {
    let person = Person::new();
    person.save("t", "a,1\nb,2\nc,3,4\n");
    person.is_refused("--colsep , @args -- {3} :::: t ::: x", &["t, line 3: it has 3 columns"]);
}

#[test]
fn an_ambiguous_or_damaged_table_names_the_cause() {
    let person = Person::new();
    person.save("t", "1,5;2\n2,5;3\n");
    person.is_refused("--csv @echo :::: t", &["both `,` and `;`", "--colsep ';'"]);
    let words = ["t, line 1: the program would get the number 1,5 with its comma"];
    assert_eq!(person.is_doubted("--csv --colsep ; @echo :::: t", &words), "1,5\t2\n2,5\t3\n");
    person.save("t", "a,1\nb,\"2\nc,3\n");
    person.is_refused("--csv @echo :::: t", &["t, line 2: a quotation mark is not closed"]);
    person.save("t", "a,1\nb,2\nc,d,3\n");
    person.is_refused("--csv @echo :::: t", &["t, line 3: it has 3 columns"]);
    person.save("t.csv", "a,1\n");
    person.is_doubted("@echo :::: t.csv", &["the whole line would be one value", "--csv"]);
    person.is_refused("--verbatim @echo -- {2} :::: t.csv", &["--csv reads a table"]);
}

#[test]
fn a_sweep_gives_one_table_with_the_parameters_beside_the_results() {
    let person = Person::new();
    person.save("t.csv", "city;n\n\"Lyon, France\";-3\n=1+1;4\n");
    let table = person.prints("--csv --header : --out-csv @echo :::: t.csv");
    let rows = "\"Lyon, France\",-3,\"Lyon, France\",-3\n'=1+1,4,'=1+1,4\n";
    assert_eq!(table, format!("city,n,result1,result2\n{rows}"));
    // The program prints its name as a heading, and then two rows.
    let table = person.prints("--out-csv --out-header 1 @args -- x{} ::: 1 2");
    assert_eq!(table, "value,args\n1,x1\n1,1\n2,x2\n2,2\n");
    assert_eq!(person.prints("--out-csv @echo :::  a"), "value,result\n,\na,a\n");
    assert_eq!(person.prints("--out-csv --block 2 @nothing 0..3"), "input,result\n0..2,\n2..3,\n");
    let ran = person.run("--out-csv @echo ::: a b,c", "");
    assert_eq!(ran.status, 1);
    assert!(ran.stderr.contains("chunk 1, line 1: it has 2 cells, and not 1"), "{}", ran.stderr);
}
