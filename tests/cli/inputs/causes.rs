//! A refusal names its cause, and nothing is silently left out or swapped.

use super::Shell;

#[test]
fn a_setting_of_etcd_with_a_stray_character_is_named_and_not_quoted() {
    let shell = Shell::new();
    let etcd = "quorate etcd --print-config";
    for (name, value, cause) in [
        ("DATA_DIR", "hidden\r", "carriage return"),
        ("DEBUG", "\"false\"", "quote"),
        ("DEBUG", "false ", "space"),
        ("SNAPSHOT_COUNT", "10,000", "a whole number"),
        ("SNAPSHOT_COUNT", "1\u{200b}", "a whole number"),
    ] {
        let said = shell.refused(&format!("ETCD_{name}='{value}' {etcd}"), cause);
        assert!(said.contains(name) && !said.contains("hidden"), "{said}");
    }
    let compaction = "--auto-compaction-retention 1h --auto-compaction-mode 'periodic '";
    shell.refused(&format!("{etcd} {compaction}"), "-mode takes periodic");
    shell.refused(&format!("{etcd} \u{2013}debug"), "begins with a hyphen");
    for (text, cause) in [("a:\n\tb: c\n", "tab"), ("a: b\n\tc: d\n", "tab"), ("a: \"b", "quote")] {
        shell.write("etcd.yml", text);
        shell.refused(&format!("{etcd} --config-file etcd.yml"), cause);
    }
}

#[test]
fn swapped_columns_and_a_title_are_refused_before_any_write() {
    let shell = Shell::new();
    let advice = "tail -n +4 FILE | quorate import --header";
    for (table, cause) in [
        ("value\tkey\n1\ta\n", "\"value\" is column 1"),
        ("id\tkey\tvalue\n1\ta\tb\n", "\"value\" is column 3"),
        ("key,value\na,1\n", "CSV"),
        ("Towns\ntown\tcode\n", "If the line is a title"),
        ("\"Value\"\t\"Name\"\r\n1\ta\r\n", "\"value\" is column 1"),
        ("Settings\nof May\nkey\tvalue\na\t1\n", "If the line is a title"),
        ("Settings\t\nof May\t\n\t\nkey\tvalue\na\t1\n", "If the line is a title"),
        ("Settings\t2024\nof May\t\n\t\nkey\tvalue\na\t1\n", advice),
    ] {
        shell.write("FILE", table);
        shell.refused("quorate import --header FILE", cause);
    }
    for (table, cause) in [
        ("value\tkey\n1\ta\n", "\"value\" is column 1"),
        ("\nName\tValue\nb\t1\n", "JOINED:2: this line names the columns: --header"),
        ("Settings\t\nof May\t\nkey\tvalue\nb\t1\n", "tail -n +3 FILE | quorate import --header"),
        ("b\t1\n\u{feff}c\t2\n", "JOINED:2: the line begins with a byte order mark"),
    ] {
        shell.write("JOINED", table);
        shell.refused("quorate import JOINED", cause);
        shell.refused("quorate import @JOINED", "Nothing was written");
    }
    shell.ok(advice);
    assert_eq!(shell.ok("quorate range"), "a\t1\n");
}

#[test]
fn a_doubt_that_only_the_end_of_a_pipe_settles_is_refused_before_any_write() {
    let shell = Shell::new();
    for (text, cause) in [
        ("Wert\thidden\nBern\t3000\n", "--no-header"),
        ("Towns\t\nBern\t3000\n", "remove it if it is a title"),
        (r#"[{"key":"a","value":"MzBz"}]"#, "--format consul"),
        ("", "is empty"),
    ] {
        shell.write("FILE", text);
        for command in ["quorate import FILE", "cat FILE | quorate import", "quorate verify FILE"] {
            assert!(!shell.refused(command, cause).contains("hidden"));
        }
    }
    assert_eq!(shell.ok("quorate ls"), "");
    shell.write("FILE", "\"the\nkey\"\tvalue\nname\tAda\n");
    assert_eq!(shell.ok("quorate import -q --header --quoted FILE; quorate range"), "name\tAda\n");
}

#[test]
fn an_env_file_is_named_with_a_command_that_converts_it() {
    let shell = Shell::new();
    for text in ["HOST=db\nPORT=a=b\n", "# The shop\nexport HOST=db\n\nPORT=a=b\n"] {
        shell.write("FILE", text);
        shell.refused("quorate import --header FILE", "KEY=VALUE");
        let said = shell.refused("quorate import FILE", "KEY=VALUE");
        shell.ok(&said[said.find("awk").unwrap()..said.find(". Nothing").unwrap()]);
        assert_eq!(shell.ok("quorate range"), "HOST\tdb\nPORT\ta=b\n");
    }
}

#[test]
fn an_export_that_fails_or_is_killed_leaves_nothing_that_can_be_imported() {
    let shell = Shell::new();
    shell.ok("quorate export >none; test ! -s none; ! quorate export --revision 99 >failed");
    shell.refused("quorate import failed", "export has failed");
    shell.write("table", String::from_iter((0..2_000).map(|key| format!("{key}\t{key:0500}\n"))));
    // The export cannot end, because its reader takes only one byte before the kill.
    shell.ok("quorate import table; mkfifo pipe; quorate export >pipe &
        { dd bs=1 count=1; kill -9 $!; cat; } <pipe >killed");
    shell.refused("quorate import killed", "export has failed");
}

#[test]
fn a_repeated_key_gets_one_warning_and_its_last_value() {
    let shell = Shell::new();
    shell.write("FILE", "a\t1\nb\t2\na\t3\nb\t4\n");
    let said = shell.ok("quorate import FILE");
    assert!(said.contains("FILE:3: the key \"a\" is repeated"), "{said}");
    assert_eq!(said.matches("is repeated").count(), 1, "{said}");
    assert_eq!(shell.ok("quorate range"), "a\t3\nb\t4\n");
}

#[test]
fn a_watch_runs_no_command_that_names_a_variable_which_cannot_be_set() {
    let shell = Shell::new();
    shell.write("long", "x".repeat(200_000));
    shell.write("nul", "a\0b");
    shell.write("table", "k\0\tv\n");
    shell.ok("quorate put long <long; quorate put nul <nul; quorate import --plain table");
    let watch = "quorate watch --from 1 --until-revision 4";
    for (key, cause) in [("long", "200000 bytes"), ("nul", "NUL")] {
        let said = shell.ok(&format!("{watch} {key} --exec 'cat > copy'; cmp copy {key}"));
        assert!(said.contains("QUORATE_VALUE is not set") && said.contains(cause), "{said}");
    }
    shell.write("apply", "echo \"$QUORATE_VALUE\" > copy");
    shell.ok("mkdir home; cp apply home/other");
    let far = ["sh ~/other", "sh ${HOME}/other", "cd home && sh other"];
    for exec in ["echo \"$QUORATE_VALUE\" > copy", "sh apply"].into_iter().chain(far) {
        shell.refused(&format!("HOME=$PWD/home {watch} long --exec '{exec}'"), "was not run");
    }
    shell.ok("cmp copy nul");
    let said = shell.ok(&format!("{watch} --prefix k --exec true"));
    assert!(said.contains("QUORATE_KEY is not set") && !said.contains("VALUE"), "{said}");
    assert!(shell.ok(&format!("{watch} --prefix k --json")).contains("\"key"));
}

#[test]
fn a_watch_whose_command_fails_says_how_to_resume_without_a_gap() {
    let shell = Shell::new();
    shell.ok("quorate put b 1; quorate put a 2");
    let watch = "quorate watch --prefix '' --until-revision 3";
    for (start, values) in [("--from 1", "12"), ("--present", "21")] {
        let said = shell.refused(&format!("{watch} {start} --exec false"), "resume with");
        let resume = said.split_once("resume with").unwrap().1.trim();
        assert_eq!(shell.ok(&format!("{watch} {resume} --exec cat")), values);
    }
}
