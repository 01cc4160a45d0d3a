//! What people give to `import` and `txn`.

use std::io::Cursor;

use quorate::cli::data::txn::parse::transaction;
use quorate::cli::shared::records::{Cells, Records};
use quorate_client::Limits;

use super::{Target, Verdict, samples_of};

pub(super) const IMPORT: Target = Target {
    name: "import",
    samples: || {
        samples_of([
            "0\u{feff}a\t1\r\n\nb\t2\n",
            "0{\"key\":\"a\",\"value\":\"1\"}\r\n\n{\"key\":\"b\",\"value_base64\":\"Mg==\",\"lease\":null}\n",
            "5key\tvalue\na\t\"1\n",
            "2a\\tb\t\\x00\\\\\\n\n",
            "7\"Key\"\tValue\na\t\"say \"\"hi\"\"\n\t\"\r\n\"b\"\t2",
            r#"0{"header":{"revision":"3"},"kvs":[{"key":"YQ==","value":"MQ==","lease":7}],"more":true}
               {"count":1,"kvs":[{"key":"Yg==","mod_revision":4}]}"#,
            r#"0{"key":"YQ==","value":"MQ==","create_revision":2,"mod_revision":3,"version":2,"lease":"7587848875239219977"}"#,
            "0[\n{\"Key\": \"a\\\"\", \"Flags\": 1, \"Value\": \"MQ==\"},{\"key\":\"b\",\"flags\":0}]",
        ])
    },
    repair: None,
    parse: import,
    fixed_kib: 64,
    bytes_per_byte: JSON_VALUE_FACTOR,
};

pub(super) const TXN: Target = Target {
    name: "txn",
    samples: || {
        let paragraphs = "mod(\"a\") > \"4\"\nvalue('b (x)') != 1\n\nput a \"\\\"\\x00\\n\"\n\
                          incr n -2\nappend a é\n\nget --prefix p/\ndel a";
        let options = "value(n) < -5\nnumber(n) = 1\nbytes(n) > 1.5\n\nnothing\n\n\
                       put a '--b' --lease=1a\ndel a --prefix\ndel --all";
        let settled = r#"{"compare": [{"key": "n", "target": "number", "op": "=", "number": -1},
            {"key": "n", "target": "value", "op": "<", "value": 5}], "success": [
            {"delete_range": {"all": true}}, {"delete_range": {"start": "a", "to_end": true}}]}"#;
        samples_of([TXN_AS_JSON, paragraphs, options, settled])
    },
    repair: None,
    parse: txn,
    fixed_kib: 64,
    bytes_per_byte: JSON_VALUE_FACTOR,
};

/// The five bytes of a nested `{"":..}` take a whole node of a B-tree in a `serde_json::Value`.
const JSON_VALUE_FACTOR: usize = 200;

pub(super) const TXN_AS_JSON: &str = r#"{"compare": [{"key": "a", "target": "version", "op": ">", "version": 0}],
  "success": [{"append": {"key_base64": "YQ==", "value": "2"}}, {"range": {"prefix": "a"}},
    {"transaction": {"success": [{"increment": {"key": "n", "by": -2}}, {"get": {"key": "b"}}]}}],
  "failure": [{"delete_range": {"start": "a", "end": "b"}}]}"#;

fn txn(input: &[u8]) -> Verdict {
    let text = quorate_net::text::read(input, u64::from(u32::MAX)).map_err(|it| it.to_string())?;
    transaction(&text).map(drop).map_err(|failed| failed.message)
}

/// The first byte stands for the flags: two bits for the kind of cells, and one for `--header`.
fn import(input: &[u8]) -> Verdict {
    let (flags, text) = input.split_first().ok_or("it is empty")?;
    let cells = [Cells::Undecided, Cells::Plain, Cells::Escaped, Cells::Quoted];
    let source = Box::new(Cursor::new(text.to_vec()));
    let records = Records::of("input", source, cells[usize::from(flags & 3)]);
    let records = records.map_err(|failed| failed.message)?;
    let records = records.with_header(flags & 4 != 0).within(Limits::default()).silent();
    records.for_each(&mut |_| Ok(())).map(drop).map_err(|failed| failed.message)
}
