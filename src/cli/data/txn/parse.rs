//! Parses a transaction: either JSON with the protocol's field names, or three paragraphs as in
//! `etcdctl txn`.

use std::str::FromStr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use quorate_client::{KeyRange, Relation, Target, Transaction, Txn};
use quorate_protocol::wire::client::{Decoded, Limits, Op, Requests};
use quorate_protocol::wire::pack;
use quorate_tools::text::milliseconds;
use serde_json::Value;

use crate::cli::args::value_parsers::{granted_lease, lease_id};
use crate::cli::shared::output::{Failed, unescape};
use crate::cli::shared::suggestions::meant;

/// Parses a transaction in either format.
///
/// # Errors
/// If it is not a valid transaction. The message says where.
pub fn transaction(text: &str) -> Result<Transaction, Failed> {
    if text.trim_start().starts_with('{') { json(text) } else { paragraphs(text) }
}

/// Encodes the JSON as a request and runs the node's decoder on it, so that errors match those of a
/// node. Size limits are left for the node to check.
fn json(text: &str) -> Result<Transaction, Failed> {
    let value = super::json::read(text)?;
    let mut out = BytesMut::new();
    pack::array(&mut out, 2);
    pack::uint(&mut out, 1);
    pack::map(&mut out, 1);
    pack::text(&mut out, "transaction");
    write(&mut out, &value)?;
    let key_bytes = u64::MAX - 1;
    let value_bytes = u64::MAX;
    let request_bytes = u64::MAX;
    let limits =
        Limits { key_bytes, value_bytes, request_bytes, txn_ops: u64::MAX, ..Limits::default() };
    match Requests::new(&out.freeze(), &limits).next() {
        Some(Ok(Decoded::Request(request))) => match request.op {
            Op::Transaction(transaction) => Ok(transaction),
            other => Err(Failed::usage(format!("this is `{}`, not a transaction", other.name()))),
        },
        Some(Ok(Decoded::Refused { failure, .. })) => Err(Failed::usage(failure.message)),
        Some(Err(malformed)) => Err(Failed::usage(malformed.reason)),
        None => Err(Failed::usage("there is no transaction")),
    }
}

/// Encodes JSON as MessagePack. A field `NAME_base64` becomes `NAME` with the decoded bytes.
fn write(out: &mut BytesMut, value: &Value) -> Result<(), Failed> {
    match value {
        Value::Null => pack::nil(out),
        Value::Bool(truth) => pack::boolean(out, *truth),
        Value::String(text) => pack::text(out, text),
        Value::Number(number) => match (number.as_u64(), number.as_i64()) {
            (Some(number), _) => pack::uint(out, number),
            (None, Some(number)) => pack::int(out, number),
            (None, None) => return Err(Failed::usage(format!("{number} is not an integer"))),
        },
        Value::Array(elements) => {
            pack::array(out, elements.len());
            elements.iter().try_for_each(|element| write(out, element))?;
        }
        Value::Object(map) => {
            pack::map(out, map.len());
            for (name, value) in map {
                match (name.strip_suffix("_base64"), value) {
                    (Some(name), Value::String(text)) => {
                        let wrong = |error| Failed::usage(format!("`{name}_base64`: {error}"));
                        pack::text(out, name);
                        pack::binary(out, &STANDARD.decode(text).map_err(wrong)?);
                    }
                    _ => {
                        pack::text(out, name);
                        write(out, value)?;
                    }
                }
            }
        }
    }
    Ok(())
}

/// Parses the conditions, the success branch and the failure branch, separated by empty lines.
fn paragraphs(text: &str) -> Result<Transaction, Failed> {
    let mut txn = Txn::new();
    let mut paragraph = 0;
    let mut has_conditions = false;
    let mut has_success = false;
    for (number, line) in text.lines().enumerate() {
        let wrong = |what: &str| Failed::usage(format!("line {}: {what}: {line}", number + 1));
        let words = words(line, paragraph == 0).map_err(|failed| wrong(&failed.message))?;
        if words.is_empty() {
            paragraph += 1;
            continue;
        }
        txn = match paragraph {
            0 => condition(txn, &words),
            1 => operation(txn, &words),
            2 => operation(txn.otherwise(), &words),
            _ => Err("a transaction has three paragraphs; this line comes after the third".into()),
        }
        .map_err(|what| wrong(&what))?;
        match paragraph {
            0 => has_conditions = true,
            1 => has_success = true,
            _ if !has_conditions => return Err(wrong(NEVER_RUNS)),
            _ if !has_success => return Err(wrong(NO_SUCCESS)),
            _ => {}
        }
    }
    Ok(txn.into())
}

const NEVER_RUNS: &str = "a second empty line begins the failure branch, which never runs without \
                          conditions; remove that empty line";
const NO_SUCCESS: &str = "two empty lines begin the failure branch, which runs if a condition is \
                          false; remove one, or write `nothing` between them";

/// The keywords of conditions and of operations, for "did you mean" hints.
const TARGETS: [&str; 7] = ["value", "number", "bytes", "version", "create", "mod", "lease"];
const OPERATIONS: [&str; 7] = ["put", "append", "get", "del", "incr", "enqueue", "nothing"];

/// A word of a line. A quoted word is never an option.
struct Word {
    bytes: Bytes,
    is_quoted: bool,
}

impl Word {
    fn copied(text: &str, is_quoted: bool) -> Self {
        Self { bytes: Bytes::copy_from_slice(text.as_bytes()), is_quoted }
    }

    /// The text, or an empty one if the word is not UTF-8.
    fn text(&self) -> &str {
        str::from_utf8(&self.bytes).unwrap_or_default()
    }

    fn integer<T: FromStr>(&self, kind: &str) -> Result<T, String> {
        self.text().parse().map_err(|_| format!("\"{}\" is not {kind} of 64 bits", self.text()))
    }
}

/// Whether a reader takes the text for a number, such as `$1,000`, and so does not expect byte order.
/// An empty text is an amount that a script has not set.
pub(super) fn looks_like_number(text: &str) -> bool {
    let inner = text.trim_matches(|it: char| !it.is_alphanumeric());
    inner.chars().all(|it| it.is_ascii_digit() || " .,_'".contains(it))
        || inner.starts_with(|it: char| it.is_ascii_digit()) && inner.parse::<f64>().is_ok()
}

/// Adds a condition such as `mod("key") > "5"`, already split into words.
fn condition(txn: Txn, words: &[Word]) -> Result<Txn, String> {
    const FORM: &str = "a condition is TARGET(\"KEY\") =|!=|<|> \"OPERAND\"";
    let [target, key, relation, operand] = words else { return Err(FORM.into()) };
    let relation = Relation::ALL.into_iter().find(|known| known.as_str() == relation.text());
    let relation = relation.ok_or(FORM)?;
    let is_order = matches!(relation, Relation::Less | Relation::Greater);
    let unsigned = || operand.integer("an unsigned integer");
    let target = match target.text() {
        "value" | "val" if is_order && looks_like_number(operand.text()) => {
            let hint = |what| format!("{what}; for byte order, write bytes(\"KEY\")");
            Target::Number(operand.integer("an integer").map_err(hint)?)
        }
        "value" | "val" | "bytes" => Target::Value(operand.bytes.clone()),
        "number" => Target::Number(operand.integer("an integer")?),
        "version" | "ver" => Target::Version(unsigned()?),
        "create" | "c" => Target::CreateRevision(unsigned()?),
        "mod" | "m" => Target::ModRevision(unsigned()?),
        "lease" => Target::Lease(lease_id(operand.text())?),
        other => return Err(format!("{FORM}{}", meant(other, &TARGETS))),
    };
    Ok(txn.when(&key.bytes, relation, target))
}

/// The option of an operation. None has several.
enum Flag {
    Prefix,
    All,
    Lease(u64),
    Ttl(Duration),
}

/// Separates an operation's arguments from its option, which may stand anywhere among them.
fn arguments(words: &[Word]) -> Result<(Vec<&Word>, Option<Flag>), String> {
    let mut plain = Vec::new();
    let mut flag = None;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if word.is_quoted || !word.text().starts_with("--") {
            plain.push(word);
            continue;
        }
        let (name, attached) = word.text().split_once('=').unzip();
        let attached = attached.map(|value| value.trim_matches(['"', '\'']));
        let mut value = || attached.unwrap_or_else(|| words.next().map_or("", Word::text));
        let found = match name.unwrap_or(word.text()) {
            "--prefix" if attached.is_none() => Flag::Prefix,
            "--all" if attached.is_none() => Flag::All,
            "--lease" => Flag::Lease(granted_lease(value())?),
            "--ttl" => Flag::Ttl(Duration::from_millis(milliseconds(value())?)),
            _ => {
                let hint = meant(word.text(), &["--prefix", "--all", "--lease", "--ttl"]);
                return Err(format!("unknown option (quote it if it is a key or a value){hint}"));
            }
        };
        if flag.replace(found).is_some() {
            return Err("an operation has at most one option".into());
        }
    }
    Ok((plain, flag))
}

fn operation(txn: Txn, words: &[Word]) -> Result<Txn, String> {
    let Some((name, rest)) = words.split_first() else { return Ok(txn) };
    let (arguments, flag) = arguments(rest)?;
    let prefix = |word: &Word| KeyRange::Prefix(word.bytes.clone());
    Ok(match (name.text(), &arguments[..], flag) {
        ("put", [key, value], None) => txn.put(&key.bytes, &value.bytes),
        ("put", [key, value], Some(Flag::Lease(id))) => txn.put_on(id, &key.bytes, &value.bytes),
        ("put", [key, value], Some(Flag::Ttl(ttl))) => {
            txn.put_with_ttl(&key.bytes, &value.bytes, ttl)
        }
        ("append", [key, value], None) => txn.append(&key.bytes, &value.bytes),
        ("get", [key], None) => txn.get(&key.bytes),
        ("get", [key], Some(Flag::Prefix)) => txn.range(prefix(key)),
        ("del", [key], None) => txn.delete(&key.bytes),
        ("del", [key], Some(Flag::Prefix)) if key.bytes.is_empty() => {
            return Err("the prefix is empty; to delete every key, write `del --all`".into());
        }
        ("del", [key], Some(Flag::Prefix)) => txn.delete_range(prefix(key)),
        ("del", [], Some(Flag::All)) => txn.delete_everything(),
        ("incr", [key], None) => txn.increment(&key.bytes, 1),
        ("incr", [key, by], None) => txn.increment(&key.bytes, by.integer("an integer")?),
        ("incr", [key], Some(Flag::Ttl(ttl))) => txn.increment_with_ttl(&key.bytes, 1, ttl),
        ("incr", [key, by], Some(Flag::Ttl(ttl))) => {
            txn.increment_with_ttl(&key.bytes, by.integer("an integer")?, ttl)
        }
        ("enqueue", [queue, value], None) => txn.enqueue(queue.text(), &value.bytes),
        ("nothing", [], None) => txn,
        (name, ..) => return Err(usage(name)),
    })
}

/// How the operation `name` is written.
fn usage(name: &str) -> String {
    // Two keys are a range for etcdctl and a list for Redis, so they are neither here.
    let forms = match name {
        "put" => "put KEY VALUE [--ttl TIME | --lease ID]",
        "append" => "append KEY VALUE",
        "get" => "get KEY or get --prefix KEY, on a line for each key; a range needs JSON",
        "del" => {
            "del KEY, del --prefix KEY or del --all, on a line for each key; a range needs JSON"
        }
        "incr" => "incr KEY [BY] [--ttl TIME]",
        "enqueue" => "enqueue QUEUE VALUE",
        "nothing" => "nothing, alone on its line",
        _ => return format!("this is not an operation{}", meant(name, &OPERATIONS)),
    };
    format!("write {forms}")
}

/// Splits a line at spaces and at the parentheses around a condition's key, except inside quotes.
/// Double quotes allow the escapes `\xNN`, `\n`, `\r`, `\t`, `\\` and `\"`. Text in single quotes
/// is literal.
fn words(line: &str, is_condition: bool) -> Result<Vec<Word>, Failed> {
    let mut words = Vec::new();
    let mut rest = line;
    loop {
        // Parentheses only separate the target from the key; the operand may contain its own.
        let in_target = is_condition && words.len() < 2;
        let is_border = |letter: char| {
            letter.is_whitespace() || (in_target && (letter == '(' || letter == ')'))
        };
        rest = rest.trim_start_matches(is_border);
        if is_condition && words.len() == 2 {
            rest = rest.trim_start_matches(|letter: char| letter == ')' || letter.is_whitespace());
        }
        if rest.is_empty() {
            return Ok(words);
        }
        if let Some(quoted) = rest.strip_prefix('\'') {
            let end = quoted.find('\'').ok_or_else(|| Failed::usage("a quote is not closed"))?;
            let (word, after) = quoted.split_at(end);
            words.push(Word::copied(word, true));
            rest = after.get(1..).unwrap_or_default();
            continue;
        }
        let Some(quoted) = rest.strip_prefix('"') else {
            let end = rest.find(is_border).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            words.push(Word::copied(word, false));
            rest = after;
            continue;
        };
        let mut escaped = false;
        let end = quoted.find(|letter| {
            let ends = letter == '"' && !escaped;
            escaped = letter == '\\' && !escaped;
            ends
        });
        let end = end.ok_or_else(|| Failed::usage("a quote is not closed"))?;
        let (word, after) = quoted.split_at(end);
        let bytes = unescape(&word.replace("\\\"", "\\x22"))?.into();
        words.push(Word { bytes, is_quoted: true });
        rest = after.get(1..).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::TXN_FORMS;

    fn expected() -> Transaction {
        Txn::new()
            .when("a", Relation::Greater, Target::ModRevision(4))
            .if_value("b \"(x)\"", "1")
            .put("a", "new\n")
            .increment("n", -2)
            .otherwise()
            .range(KeyRange::prefix("p/"))
            .into()
    }

    #[test]
    fn both_forms_say_the_same() {
        let three = r#"mod("a") > "4"
            value("b \"(x)\"") = "1"

            put a "new\n"
            incr n -2

            get --prefix p/"#;
        assert_eq!(transaction(three).unwrap(), expected());
        let json = r#"{"compare": [
                {"key": "a", "target": "mod_revision", "op": ">", "mod_revision": 4},
                {"key_base64": "YiAiKHgpIg==", "target": "value", "op": "=", "value": "1"}],
            "success": [{"put": {"key": "a", "value": "new\n"}}, {"increment": {"key": "n", "by": -2}}],
            "failure": [{"range": {"prefix": "p/"}}]}"#;
        assert_eq!(transaction(json).unwrap(), expected());
    }

    #[test]
    fn the_help_shows_the_same_in_both_forms() {
        let parts: Vec<&str> = TXN_FORMS.split("\n\n    ").collect();
        let [_, conditions, done, otherwise, json] = parts[..] else { panic!("{parts:?}") };
        let otherwise = otherwise.lines().next().unwrap();
        let three = format!("{conditions}\n\n{done}\n\n{otherwise}");
        let json = json.split("\n\n").next().unwrap();
        assert_eq!(transaction(&three).unwrap(), transaction(json).unwrap());
    }

    #[test]
    fn parentheses_and_single_quotes_are_as_etcdctl_reads_them() {
        let text = "value('a b') = (draft)\n\nput status (draft)\nput hook reload()\nput s 'x \"y\"'\nput t it's";
        let expected: Transaction = Txn::new()
            .if_value("a b", "(draft)")
            .put("status", "(draft)")
            .put("hook", "reload()")
            .put("s", "x \"y\"")
            .put("t", "it's")
            .into();
        assert_eq!(transaction(text).unwrap(), expected);
    }

    fn assert_reads(text: &str, expected: Txn) {
        assert_eq!(transaction(text).unwrap(), expected.into(), "{text}");
    }

    fn assert_refused(text: &str, cause: &str) {
        let said = transaction(text).unwrap_err().message;
        assert!(said.contains(cause), "{text}: {said}");
    }

    #[test]
    fn a_number_is_never_put_in_byte_order_unless_that_is_asked_for() {
        let json = |operand| {
            format!(r#"{{"compare": [{{"key": "a", "target": "value", "op": ">", {operand}}}]}}"#)
        };
        for text in ["value(a) > 50", "val(a) > \"50\"", "number(a) > 50", &json("\"value\": 50")] {
            assert_reads(text, Txn::new().if_number("a", Relation::Greater, 50));
        }
        let bytes = |text: &'static str| {
            Txn::new().when("a", Relation::Greater, Target::Value(text.into()))
        };
        assert_reads("bytes(a) > 50", bytes("50"));
        assert_reads(&json(r#""value_base64": "NTA=""#), bytes("50"));
        assert_reads("value(a) > 2027-01-08", bytes("2027-01-08"));
        assert_reads("value(a) = 50", Txn::new().if_value("a", "50"));
        for operand in ["9.5", "1e3", "' 50'", "''", "1_000", "$1,000", "9223372036854775808"] {
            assert_refused(&format!("value(a) < {operand}"), "bytes(\"KEY\")");
        }
        assert_refused(&json(r#""value": "50""#), "value_base64");
    }

    #[test]
    fn a_stray_empty_line_moves_no_write_into_the_failure_branch() {
        assert_refused("version(a) = 0\n\n\nincr a -50", "line 4: two empty lines");
        assert_refused("\nput a 1\n\nput b 2", "never runs");
        let only_failure = Txn::new().if_absent("a").otherwise().get("a");
        assert_reads("version(a) = 0\n\nnothing\n\nget a\n\n\n", only_failure);
    }

    #[test]
    fn etcdctls_options_work_and_its_ranges_are_refused() {
        assert_reads("\ndel k --prefix", Txn::new().delete_range(KeyRange::prefix("k")));
        assert_reads("\nget k --prefix", Txn::new().range(KeyRange::prefix("k")));
        for lease in ["--lease=1a", "--lease 000000000000001a", "--lease=\"26\""] {
            assert_reads(&format!("\nput k v {lease}"), Txn::new().put_on(26, "k", "v"));
        }
        assert_reads("\nput k v --lease=0000000000000010", Txn::new().put_on(16, "k", "v"));
        assert_reads("\nput @k '--lease=1'", Txn::new().put("@k", "--lease=1"));
        assert_refused("\ndel a b", "a range needs JSON");
        assert_refused("\nput k --lease=1a", "put KEY VALUE");
        assert_refused("\nput k v --lease=", "write a lease");
        assert_refused("\nput k v --lease=0", "no lease has the number 0");
        assert_refused("\nput k v --expire=3600", "unknown option");
    }

    #[test]
    fn a_step_can_expire_or_add_to_a_queue() {
        let hour = Duration::from_secs(3_600);
        let all = Txn::new().put_with_ttl("k", "v", hour).increment_with_ttl("n", 2, hour);
        assert_reads("\nput k v --ttl=1h\nincr n 2 --ttl 1h\nenqueue q x", all.enqueue("q", "x"));
        assert_refused("\nput k v --ttl", "write a time");
        assert_refused("\nappend k v --ttl 1h", "write append KEY VALUE");
    }

    #[test]
    fn a_delete_without_a_bound_needs_an_explicit_word() {
        let json = |fields| format!(r#"{{"success": [{{"delete_range": {{{fields}}}}}]}}"#);
        assert_refused("\ndel --prefix \"\"", "del --all");
        for fields in [
            r#""prefix": """#,
            r#""prefix_base64": """#,
            r#""start": "a""#,
            r#""start": "a", "end": null"#,
            r#""start": "a", "end": """#,
            r#""start": "", "end": "b""#,
            r#""prefix": "a", "all": true"#,
            r#""all": false"#,
        ] {
            assert_refused(&json(fields), "\"to_end\": true");
        }
        for text in ["\ndel --all", &json(r#""all": true"#)] {
            assert_reads(text, Txn::new().delete_everything());
        }
        let to_end = Txn::new().delete_from("a");
        assert_reads(&json(r#""start": "a", "to_end": true"#), to_end);
    }

    #[test]
    fn what_is_wrong_is_said_with_its_place() {
        let wrong = |text: &str| transaction(text).unwrap_err().message;
        assert!(wrong("{\"sucess\": []}").contains("\"sucess\""));
        assert!(wrong("{\"success\": [{\"put\": {\"key\": \"a\"}}]}").contains("success[0]: put"));
        assert!(wrong("{\"success\": 1.5}").contains("1.5"));
        assert!(wrong("mod(a) > 4\n\nset a b").starts_with("line 3: "));
        assert!(wrong("value(\"a) = 1").contains("not closed"));
        assert!(wrong("\n\n\nput a b").starts_with("line 4: "));
        let put = r#"{"success": [{"put": {"key": "a", "vlaue": "b"}}]}"#;
        assert_refused(put, "put has no \"vlaue\": did you mean \"value\"?");
        let compare =
            r#"{"compare": [{"key": "a", "op": "=", "traget": "version", "version": 1}]}"#;
        assert_refused(compare, "did you mean \"target\"?");
        let two = r#"{"compare": [{"key": "a", "op": "=", "target": "version", "version": 1, "value": "b"}]}"#;
        assert_refused(two, "has one target");
        let nested = r#"{"success": [{"transaction": {"success": [
            {"range": {"start": "a", "en": "b"}}]}}]}"#;
        assert_refused(nested, "line 2: range has no \"en\": did you mean \"end\"?");
        assert_refused(
            r#"{"success": [{"put": {"key": "a", "key_base64": "Yg==", "value": "b"}}]}"#,
            "twice",
        );
        assert_refused(r#"{"success": []} {"failure": []}"#, "line 1: ");
        assert_refused("\n\ndel --prefix", "line 3: ");
        assert_refused("mdo(a) = 1", "did you mean \"mod\"?");
    }
}
