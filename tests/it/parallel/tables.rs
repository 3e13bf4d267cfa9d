//! Lists and tables as people save them, and the folder of `--results`.

use essaim_test_support::native::fails;

use super::Desk;

const TABLE: &str = "parallel -k --header : --colsep , echo {name}/{n} :::: ../t";

#[test]
fn a_saved_list_gives_the_values_that_its_editor_shows() {
    let desk = Desk::new();
    desk.0.file("t", "\u{feff}a\r\nb\r\n");
    assert_eq!(desk.run("parallel -k echo {}x :::: ../t").well().stdout, b"ax\nbx\n");
    let ran = desk.run("parallel -k --verbatim echo {}x :::: ../t");
    assert_eq!(ran.well().stdout, "\u{feff}a\rx\nb\rx\n".as_bytes());
    desk.0.file("t", "a\rb\r");
    fails(&desk.run("parallel echo :::: ../t"), &["carriage returns", "-d '\\r'"]);
    assert_eq!(desk.run("parallel -k -d '\\r' echo :::: ../t").well().stdout, b"a\nb\n");
}

#[test]
fn empty_rows_of_a_table_are_left_out() {
    let desk = Desk::new();
    desk.0.file("t", "\u{feff}\r\nname,n\r\na,1\r\n\r\n,\r\nb,2\r\n \r\n");
    assert_eq!(desk.run(TABLE).well().stdout, b"a/1\nb/2\n");
    assert_eq!(desk.run(&format!("{TABLE} ::: x '' y")).well().stdout, b"a/1\na/1\nb/2\nb/2\n");
    desk.0.file("t", "name,n\na,1\n\nb,2\n");
    fails(&desk.run(&format!("{TABLE} :::+ x 1 2 3")), &["line 3 is empty"]);
    desk.0.file("t", "Runs\nname,n\na,1\n");
    assert_eq!(desk.run(&TABLE.replace(" : ", " 2 ")).well().stdout, b"a/1\n");
}

#[test]
fn a_doubtful_table_is_refused_before_anything_runs() {
    let desk = Desk::new();
    for (table, reason) in [
        ("Name,n\na,1\n", "no column has the name in `{name}`"),
        ("name;n\na;1\n", "the names are {name;n}"),
        ("name,n,n\na,1,2\n", "several columns have the name in `{n}`"),
        ("Runs\nname,n\na,1\n", "--header N"),
        ("name,n\n,mg\na,1\nb,2\n", "line 2: this looks like the heading, too"),
        ("name,n\na,1\nb\n", "line 3: the heading has 2 columns"),
        ("name,n\na,1\n\"b, c\",2\n", "line 3: quotation marks"),
        ("name,n\na,1\nname,n\nb,2\n", "line 3: the heading is repeated"),
        ("name,n\na,1\nTotal,1\n\n", "line 3: it looks like a sum"),
    ] {
        desk.0.file("t", table);
        let ran = desk.run(TABLE);
        fails(&ran, &[reason, "--verbatim"]);
        assert!(ran.stdout.is_empty(), "{table}");
        desk.run(&TABLE.replace("-k", "--verbatim")).well();
    }
}

#[test]
fn a_csv_file_gives_the_cells_that_its_spreadsheet_shows() {
    let desk = Desk::new();
    let line = "parallel -k --csv --header : printf '[%s]' {name} {n} :::: ../t";
    for table in [
        "name,n\n\"b, \"\"c\"\"\",1\n\"$(x)\ny\",2\n",
        "\u{feff}name;n\r\n\"b, \"\"c\"\"\";1\r\n;\r\n\"$(x)\r\ny\";2",
        "Runs,\nname,n\n\"b, \"\"c\"\"\" , 1\n\"$(x)\ny\",2\n\n",
    ] {
        desk.0.file("t", table);
        assert_eq!(desk.run(line).well().stdout, b"[b, \"c\"][1][$(x)\ny][2]", "{table}");
    }
    desk.0.file("t", b"caf\xe9,1\ntea,2\n");
    let line = "parallel -k --csv echo {2}{1}{3} :::: ../t :::+ x y";
    fails(&desk.run(line), &["line 1: it is not UTF-8", "--encoding"]);
    let ran = desk.run(&line.replace("-k", "-k --encoding windows-1252"));
    assert_eq!(ran.well().stdout, "1caféx\n2teay\n".as_bytes());
    for (table, reason) in
        [("a,1\nb,2\n\"c,3\n", "line 3"), ("a,1\nb,2\nc\n", "line 3: it has 1 column")]
    {
        desk.0.file("t", table);
        let ran = desk.run("parallel --csv echo <../t");
        fails(&ran, &[reason, "hint: "]);
        assert!(ran.stdout.is_empty(), "{table}");
    }
}

#[test]
fn the_results_of_two_runs_are_not_mixed() {
    let desk = Desk::new();
    let saves = |values: &str| desk.run(&format!("parallel --results ../all echo {values}"));
    saves("::: a b").well();
    desk.0.file("all/1/notes", "");
    fails(&saves("new ::: a"), &["earlier run", "all/1/b/stdout"]);
    assert_eq!(std::fs::read(desk.path("all/1/a/stdout")).unwrap(), b"a\n");
    fails(&saves("< <(echo a)"), &["all/1/b/stdout"]);
    saves("new ::: a b c").well();
    assert_eq!(std::fs::read(desk.path("all/1/b/stdout")).unwrap(), b"new b\n");
    assert!(desk.path("all/1/notes").exists());
}
