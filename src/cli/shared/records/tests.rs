use super::*;

fn read_as(text: &[u8], cells: Cells) -> Result<Vec<(String, String)>, String> {
    all_of(Records::of("F", Box::new(text), cells).map_err(|failed| failed.message)?)
}

fn opened(text: &str) -> Records<'_> {
    Records::of("F", Box::new(text.as_bytes()), Cells::Undecided).unwrap()
}

fn read_named(text: &str, format: JsonFormat) -> Result<Vec<(String, String)>, String> {
    all_of(opened(text).with_format(Some(format)))
}

fn all_of(records: Records<'_>) -> Result<Vec<(String, String)>, String> {
    let limits = Limits { key_bytes: 8, value_bytes: 20, ..Limits::default() };
    let word = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let mut read = Vec::new();
    let ended = records.silent().within(limits).for_each(&mut |Found { record, .. }| {
        read.push((word(record.key), word(record.value)));
        Ok(())
    });
    ended.map(|_| read).map_err(|failed| failed.message)
}

fn read(text: &str) -> Result<Vec<(String, String)>, String> {
    read_as(text.as_bytes(), Cells::Undecided)
}

fn pairs(expected: &[(&str, &str)]) -> Result<Vec<(String, String)>, String> {
    Ok(expected.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
}

#[test]
fn a_mark_line_ends_and_white_space_are_no_part_of_the_data() {
    for text in [
        "a\t1\nb\t2\n",
        "\u{feff}a\t1\r\n\r\nb\t2",
        "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n",
        "\u{feff}  {\"key\": \"a\", \"value\": \"1\"}\r\n{\"key\":\"b\",\"value\":\"2\"}",
        "[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":\"2\"}]",
        "[\n  {\n    \"key\": \"a\",\n    \"value\": \"1\"\n  },\n  {\"key\": \"b\", \"value\": \"2\"}\n]\n",
        "{\n  \"key\": \"a\",\n  \"value\": \"1\"\n}\n{\n  \"key\": \"b\",\n  \"value\": \"2\"\n}\n",
    ] {
        assert_eq!(read(text), pairs(&[("a", "1"), ("b", "2")]), "{text}");
        let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
            assert_eq!(read_as(&utf16, Cells::Undecided), read(text), "{text}");
        }
    }
}

#[test]
fn an_input_without_records_is_refused() {
    for text in ["", "\n \n", "\u{feff}", "[]", r#"{"header":{"revision":1}}"#] {
        assert!(read(text).unwrap_err().contains("has no records"), "{text}");
    }
    assert!(all_of(opened("key\tvalue\n").with_header(true)).unwrap_err().contains("no records"));
}

#[test]
fn consuls_file_is_decoded_whole_or_refused_until_its_format_is_named() {
    let bare = [r#"{"key":"a","value":"MQ=="}"#, r#"{"key":"b","value":"Mg\n=="}"#];
    let flagged = bare.map(|record| record.replace('}', r#","flags":0}"#));
    for records in [bare, [&flagged[0], bare[1]], [bare[0], &flagged[1]]] {
        let text = format!("[{}]", records.join(","));
        assert!(read(&text).unwrap_err().contains("--format consul"), "{text}");
        assert_eq!(read_named(&text, JsonFormat::Consul), pairs(&[("a", "1"), ("b", "2")]));
    }
    let array = format!("[{}]", bare[0]);
    assert_eq!(read_named(&array, JsonFormat::Json), pairs(&[("a", "MQ==")]));
    let mistyped = format!(r#"[{},{{"key":"c","value":"Mw="}}]"#, bare.join(","));
    assert!(read(&mistyped).unwrap_err().contains("--format consul"));
    let misnamed = read(r#"[{"key":"a","flags":0,"valeu":"MQ=="}]"#).unwrap_err();
    assert!(misnamed.contains("valeu"), "{misnamed}");
}

#[test]
fn text_stays_text_where_nothing_else_can_be_meant() {
    let array = r#"[{"key":"a","value":"fast"},{"key":"b","value":"db.example"}]"#;
    assert_eq!(read(array), pairs(&[("a", "fast"), ("b", "db.example")]));
    assert_eq!(read(r#"{"key":"a","value":"MQ=="}"#), pairs(&[("a", "MQ==")]), "as in an export");
    assert_eq!(read("{u}:1\t1\n{u}:2\t2\n"), pairs(&[("{u}:1", "1"), ("{u}:2", "2")]));
}

#[test]
fn a_file_of_two_formats_is_refused() {
    let own = r#"{"key":"jobs","value":"done"}"#;
    let etcds = r#"{"key":"YQ==","create_revision":2,"mod_revision":3,"version":2,"value":"MQ=="}"#;
    for [first, second] in [[own, "a\t1"], ["a\t1", own], [own, etcds], [etcds, own]] {
        let said = read(&format!("{first}\n{second}\n")).unwrap_err();
        assert!(said.starts_with("F:2: a file has one format"), "{said}");
    }
}

#[test]
fn a_key_that_a_session_of_consul_holds_counts_as_leased() {
    let held = r#"{"Key":"lock","Flags":42,"Value":null,"Session":"adf4238a"}"#;
    let text = format!(r#"[{held},{{"Key":"a","Flags":0,"Value":"MQ==","Session":""}}]"#);
    assert_eq!(read(&text), pairs(&[("a", "1")]));
}

#[test]
fn a_doubtful_table_is_refused_until_an_option_decides() {
    for (table, cause) in [
        ("town\tcode\nBern\t3000\n", "F:1: this line has only words"),
        ("\nTowns\t\nBern\t3000\n", "F:2: this line has no value"),
        ("a\t1\nkey\tvalue\n", "F:2: this line names the columns"),
    ] {
        assert!(read(table).unwrap_err().starts_with(cause), "{table}");
        assert_eq!(all_of(opened(table).without_header(true)).unwrap().len(), 2);
    }
    assert_eq!(read("name\tAda\n"), pairs(&[("name", "Ada")]));
    for (row, cause) in [("a \t1", "spaces around"), ("a\t1\t2", "more than two cells")] {
        assert!(read(row).unwrap_err().contains(cause), "{row}");
        assert_eq!(read_as(row.as_bytes(), Cells::Plain).unwrap().len(), 1);
    }
    for cells in [Cells::Undecided, Cells::Quoted] {
        assert!(read_as(b"a1\tZo\xeb", cells).unwrap_err().contains("WINDOWS-1252"));
    }
}

#[test]
fn what_etcd_and_consul_export_is_decoded() {
    let kv = r#"{"key":"YQ==","create_revision":2,"mod_revision":3,"version":2,"value":"MQ=="}"#;
    let empty = r#"{"key":"Yg==","create_revision":4,"mod_revision":4,"version":1}"#;
    let answer = format!(
        r#"{{"header":{{"cluster_id":1,"note":"}}"}},"kvs":[{kv},{empty}],"more":false,"count":2}}"#
    );
    let spread = answer.replace(",\"", ",\n  \"").replace('{', "{\n");
    for text in [&answer, &spread, &format!("{kv}\n{empty}\n"), &format!("[{kv},\n{empty}]")] {
        assert_eq!(read(text), pairs(&[("a", "1"), ("b", "")]), "{text}");
    }
    let consul = "[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t}\n]";
    assert_eq!(read(consul), pairs(&[("a", "1")]));
    let api = r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","ModifyIndex":7}]"#;
    assert_eq!(read(api), pairs(&[("a", "1")]));
    // Quorate's output has the same numeric fields, plus an explicit null lease.
    let ours = kv.replace("}", r#","lease":null}"#);
    assert_eq!(read(&ours), pairs(&[("YQ==", "MQ==")]));
}

#[test]
fn cells_are_read_as_they_were_written_or_refused() {
    let quoted = b"m\t\"say \"\"hi\"\"\"\r\nn\t\"a\nb\tc\"\no\tx\n";
    let wanted = pairs(&[("m", "say \"hi\""), ("n", "a\nb\tc"), ("o", "x")]);
    assert_eq!(read_as(quoted, Cells::Quoted), wanted);
    let refused = read_as(quoted, Cells::Undecided).unwrap_err();
    assert!(refused.starts_with("F:1: ") && refused.contains("--quoted"), "{refused}");
    let plain = read_as(b"m\t\"a\"\"b\"", Cells::Plain);
    assert_eq!(plain, pairs(&[("m", "\"a\"\"b\"")]));
    assert_eq!(read("m\t\"text\""), pairs(&[("m", "\"text\"")]), "as `range` writes it");
    assert!(read("\"m\"\t\"text\"").is_err(), "all cells are quoted");
    assert_eq!(read_as(b"a\\tb\tC:\\\\\\n", Cells::Escaped), pairs(&[("a\tb", "C:\\\n")]));
    assert!(read_as(b"a\t\"b", Cells::Quoted).unwrap_err().contains("has no closing quote"));
    assert!(read_as(b"a\tb\tc", Cells::Quoted).unwrap_err().contains("3 cells"));
    let empty_cells = read_as(b"\"\"\"\"\t1\na\t\nb\t\"\"", Cells::Quoted);
    assert_eq!(empty_cells, pairs(&[("\"", "1"), ("a", ""), ("b", "")]));
}

#[test]
fn a_stray_quote_is_refused_with_its_line_and_never_joins_rows() {
    for rest in [
        "b\t\"one\nc\t2\n",
        "b\t\"one\nc\t\"two\"\n",
        "b\t\"one\nc\t\"two\n",
        "b\t5\" disk\nc\t3\" disk\n",
        "b\t\"one\"two\n",
        "b\t\"one\" \"two\"\n",
    ] {
        let said = read_as(format!("a\t1\n{rest}").as_bytes(), Cells::Quoted).unwrap_err();
        assert!(said.starts_with("F:2: ") && said.contains("quote"), "{rest}: {said}");
    }
}

#[test]
fn a_header_below_a_title_is_refused_with_the_command_that_leaves_the_title_out() {
    for (table, has_header) in
        [("Towns\t\nof May\t\nname\tvalue\n", false), ("Towns\t2024\nby\tAda\nkey\tvalue\n", true)]
    {
        assert!(all_of(opened(table).with_header(has_header)).unwrap_err().contains("tail -n +3"));
    }
}

#[test]
fn what_holds_no_text_is_named_with_what_helps() {
    let said = |bytes: &[u8]| read_as(bytes, Cells::Undecided).unwrap_err();
    assert!(said(b"\x1f\x8b\x08\x00abc\tdef\n").contains("zcat"));
    let utf16: Vec<u8> = "a\t1\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(said(&utf16).contains("as UTF-8"));
    assert!(said(&[b"\xff\xfe", &utf16[..], b"b"].concat()).contains("UTF-16 is damaged"));
    assert_eq!(read_as(b"\0\t\0", Cells::Plain), pairs(&[("\0", "\0")]));
    assert!(said(b"{\"key\":\"a\",\"value\":\"Zo\xeb\"}\n").contains("WINDOWS-1252"));
}

#[test]
fn lines_that_end_with_a_carriage_return_alone_are_named() {
    assert!(read("a\t1\rb\t2\rc\t3").unwrap_err().contains("CR alone"));
    assert!(read("{\"key\":\"a\"}\r{\"key\":\"b\"}").unwrap_err().contains("CR alone"));
    assert_eq!(read_as(b"a\t1\rb\t2", Cells::Plain), pairs(&[("a", "1\rb\t2")]));
    assert_eq!(read("a\tone\rtwo"), pairs(&[("a", "one\rtwo")]));
}

#[test]
fn lines_of_spaces_are_no_records() {
    assert_eq!(read("a\t1\n   \r\n\nb\t2\n  "), pairs(&[("a", "1"), ("b", "2")]));
}

#[test]
fn a_wrong_record_is_named_by_its_line() {
    let said = |text: &str| read(text).unwrap_err();
    assert!(said("\n\n{\"key\":\"b\",\"value\":7}\n").starts_with("F:3: `value`"));
    assert!(said("a\t1\n\t2\n").starts_with("F:2: the key is empty"));
    assert!(said("a\t1\nlong-long-key\t2\n").starts_with("F:2: the key has 13 bytes"));
    let long = format!("[\n{{\"key\":\"a\",\"value\":\"{}\"}}]", "x".repeat(21));
    assert!(said(&long).starts_with("F:2: the value has 21 bytes"));
    assert!(said("[{\"key\":\"a\",\"value\":\"1\"}").contains("cut short"));
    assert_eq!(
        said("[{\"key\":\"a\",\"value\":\"1\"},\n\"hidden\"]"),
        "F:2: a record must be a JSON object"
    );
    assert!(said(r#"{"header":{},"responses":[]}"#).contains("an object without"));
    assert!(
        said("{\"key\":\"a\",\"value\":\"1\"\n{\"key\":\"b\",\"value\":\"2\"}\n")
            .starts_with("F:1")
    );
    assert!(said("{\"bar\":\"test\"}").contains("to_entries"));
    assert!(said("{\"key\":\"a\",\"ttl\":5,\"value\":\"1\"}").contains("\"ttl\""));
}

#[test]
fn own_lines_with_a_lease_are_text_and_those_of_etcd_are_base64() {
    let sorted = |key: &str, lease: u64| {
        format!(
            r#"{{"create_revision":2,"key":"{key}","lease":{lease},"ttl_ms":5000,"mod_revision":2,"value":"MQ==","version":1}}"#
        )
    };
    assert_eq!(read(&sorted("jobs", 7)), pairs(&[("jobs", "MQ==")]));
    assert_eq!(read(&sorted("a/b", 7)), pairs(&[("a/b", "MQ==")]));
    assert_eq!(read(&sorted("YQ==", 7_587_848_875_239_219_977)), pairs(&[("a", "1")]));
    for lease in ["7.0", "\"7\""] {
        assert_eq!(read(&sorted("jobs", 7).replace('7', lease)), pairs(&[("jobs", "MQ==")]));
    }
    let chosen_lease = r#"{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ==","lease":7,"ttl_ms":5000}"#;
    let lasting = chosen_lease.replace(r#","lease":7,"ttl_ms":5000"#, "");
    assert_eq!(read(&format!(r#"{{"kvs":[{chosen_lease}]}}"#)), pairs(&[("a", "1")]));
    assert_eq!(read(&format!("{lasting}\n{chosen_lease}")), pairs(&[("a", "1"), ("a", "1")]));
    assert!(read(&format!("{chosen_lease}\n{lasting}")).unwrap_err().contains("--format etcd"));
}

/// Each record's key, with its time to live in whole minutes.
fn times(records: Records<'_>) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    let ended = records.silent().for_each(&mut |Found { record, .. }| {
        let minutes = record.expiry.left_ms().map(|ms| ms.div_ceil(60_000));
        all.push(format!("{} {}", record.key.escape_ascii(), minutes.unwrap_or(0)));
        Ok(())
    });
    ended.map(|_| all).map_err(|failed| failed.message)
}

#[test]
fn each_format_with_fields_can_say_when_a_key_expires() {
    for text in [
        r#"{"key":"a","value":"1","ttl_ms":120000}"#,
        r#"[{"key":"a","value":"1","ttl_ms":"120000"}]"#,
        r#"[{"key":"a","flags":0,"ttl_ms":120000.0}]"#,
        r#"{"kvs":[{"key":"YQ==","value":"MQ==","lease":7,"ttl_ms":120000}]}"#,
    ] {
        assert_eq!(times(opened(text)).unwrap(), ["a 2"], "{text}");
        assert_eq!(times(opened(text).without_leased(true)).unwrap(), [""; 0], "{text}");
    }
    let table = "key\tvalue\tttl_ms\r\na\t1\t120000\r\nb\t\t\nc\t3\t-1\ngone\t4\t-2\n";
    assert_eq!(times(opened(table).with_header(true)).unwrap(), ["a 2", "b 0", "c 0"]);
    let short = times(opened("key\tvalue\tttl_ms\na\t1\n").with_header(true)).unwrap_err();
    assert!(short.starts_with("F:2: the line has no cell"), "{short}");
}

#[test]
fn the_earlier_end_counts_and_a_doubtful_one_is_refused() {
    let with = |fields: &str| times(opened(&format!(r#"{{"key":"a","value":"1",{fields}}}"#)));
    let soon = crate::cli::shared::wall_clock::now_ms() + 600_000;
    assert_eq!(with(&format!(r#""ttl_ms":60000,"expires_ms":{soon}"#)).unwrap(), ["a 1"]);
    assert_eq!(with(r#""ttl_ms":60000,"expires_ms":1500000000000"#).unwrap(), [""; 0]);
    assert_eq!(with(r#""lease":7"#).unwrap(), [""; 0], "its end is unknown");
    for fields in
        [r#""ttl_ms":0"#, r#""ttl_ms":"1h""#, r#""ttl_ms":1.5"#, r#""expires_ms":1900000000"#]
    {
        assert!(with(fields).unwrap_err().contains("milliseconds"), "{fields}");
    }
    assert!(
        read(r#"[{"key":"a","flags":0,"value":"MQ==","TTL":5}]"#).unwrap_err().contains("ttl_ms")
    );
}

#[test]
fn an_item_comes_with_its_notes_and_a_claim_that_delays_it_becomes_its_due_time() {
    let item = "queue/q/0000000000000000007";
    let line = |part, value, more| format!(r#"{{"key":"{item}{part}","value":"{value}"{more}}}"#);
    let file = |claim| [line("", "job", ""), line("/note", "{}", ""), claim].join("\n");
    let found = |text: &str| {
        let mut all = Vec::new();
        let mut add = |Found { record, notes, .. }| {
            all.push((record.key.escape_ascii().to_string(), notes.len()));
            Ok(())
        };
        opened(text).silent().for_each(&mut add).unwrap();
        all
    };
    assert_eq!(found(&file(line("/taker", "", r#","ttl_ms":9000"#))), [(item.to_owned(), 1)]);
    let delayed = found(&file(line("/taker", "delayed", r#","ttl_ms":9000"#)));
    assert!(matches!(&delayed[..], [(key, 1)] if key.starts_with(&format!("{item}/due-"))));
    let unknown = times(opened(&file(line("/taker", "delayed", "")))).unwrap_err();
    assert!(unknown.starts_with("F:3: this key delays an item"), "{unknown}");
}
