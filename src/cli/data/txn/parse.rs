//! Parses a transaction: either JSON with the protocol's field names, or three paragraphs as in
//! `etcdctl txn`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use quorate_client::{KeyRange, Relation, Target, Transaction, Txn};
use quorate_protocol::wire::client::{Decoded, Limits, Op, Requests};
use quorate_protocol::wire::pack;
use serde_json::Value;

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
    for (number, line) in text.lines().enumerate() {
        let wrong = |what: &str| Failed::usage(format!("line {}: {what}: {line}", number + 1));
        let words = words(line, paragraph == 0).map_err(|failed| wrong(&failed.message))?;
        if words.is_empty() {
            paragraph += 1;
            if paragraph == 2 {
                txn = txn.otherwise();
            }
            continue;
        }
        let known = match paragraph {
            0 => condition(txn, &words),
            1 | 2 => operation(txn, &words),
            _ => {
                return Err(wrong(
                    "a transaction has three paragraphs; this line comes after the third",
                ));
            }
        };
        txn = known.ok_or_else(|| {
            let (what, names): (_, &[&str]) = match paragraph {
                0 => (
                    "a condition is value|version|create|mod(\"KEY\") =|!=|<|> \"OPERAND\"",
                    &TARGETS,
                ),
                _ => {
                    ("an operation is put, append, get, del, incr, or get or del --prefix", &WORDS)
                }
            };
            let mut said = words.iter().filter_map(|word| std::str::from_utf8(word).ok());
            let first = said.next().filter(|word| !names.contains(word));
            let misspelt = first.or_else(|| said.next().filter(|word| word.starts_with("--")));
            wrong(&format!("{what}{}", misspelt.map_or(String::new(), |word| meant(word, names))))
        })?;
    }
    Ok(txn.into())
}

/// The keywords of conditions and of operations, for "did you mean" hints.
const TARGETS: [&str; 9] = ["value", "val", "version", "ver", "create", "c", "mod", "m", "lease"];
const WORDS: [&str; 6] = ["put", "append", "get", "del", "incr", "--prefix"];

/// Adds a condition such as `mod("key") > "5"`, already split into words.
fn condition(txn: Txn, words: &[Bytes]) -> Option<Txn> {
    let [target, key, relation, operand] = words else { return None };
    let relation = Relation::ALL.into_iter().find(|known| known.as_str() == relation)?;
    let number = || std::str::from_utf8(operand).ok()?.parse().ok();
    let target = match &target[..] {
        b"value" | b"val" => Target::Value(operand.clone()),
        b"version" | b"ver" => Target::Version(number()?),
        b"create" | b"c" => Target::CreateRevision(number()?),
        b"mod" | b"m" => Target::ModRevision(number()?),
        b"lease" => Target::Lease(number()?),
        _ => return None,
    };
    Some(txn.when(key.clone(), relation, target))
}

fn operation(txn: Txn, words: &[Bytes]) -> Option<Txn> {
    let (name, arguments) = words.split_first()?;
    Some(match (&name[..], arguments) {
        (b"put", [key, value]) => txn.put(key.clone(), value.clone()),
        (b"append", [key, value]) => txn.append(key.clone(), value.clone()),
        (b"get", [flag, prefix]) if flag == "--prefix" => {
            txn.range(KeyRange::Prefix(prefix.clone()))
        }
        // The prefix is missing, probably because a shell variable was empty.
        (b"get" | b"del", [flag]) if flag == "--prefix" => return None,
        (b"get", [key]) => txn.get(key.clone()),
        (b"del", [flag, prefix]) if flag == "--prefix" => {
            txn.delete_range(KeyRange::Prefix(prefix.clone()))
        }
        (b"del", [key]) => txn.delete(key.clone()),
        (b"incr", [key]) => txn.increment(key.clone(), 1),
        (b"incr", [key, by]) => {
            txn.increment(key.clone(), std::str::from_utf8(by).ok()?.parse().ok()?)
        }
        _ => return None,
    })
}

/// Splits a line at spaces and at the parentheses around a condition's key, except inside quotes.
/// Double quotes allow the escapes `\xNN`, `\n`, `\r`, `\t`, `\\` and `\"`. Text in single quotes
/// is literal.
fn words(line: &str, is_condition: bool) -> Result<Vec<Bytes>, Failed> {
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
            words.push(Bytes::copy_from_slice(word.as_bytes()));
            rest = after.get(1..).unwrap_or_default();
            continue;
        }
        let Some(quoted) = rest.strip_prefix('"') else {
            let end = rest.find(is_border).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            words.push(Bytes::copy_from_slice(word.as_bytes()));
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
        words.push(unescape(&word.replace("\\\"", "\\x22"))?.into());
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

    #[test]
    fn what_is_wrong_is_said_with_its_place() {
        let wrong = |text: &str| transaction(text).unwrap_err().message;
        assert!(wrong("{\"sucess\": []}").contains("\"sucess\""));
        assert!(wrong("{\"success\": [{\"put\": {\"key\": \"a\"}}]}").contains("success[0]: put"));
        assert!(wrong("{\"success\": 1.5}").contains("1.5"));
        assert!(wrong("mod(a) > 4\n\nset a b").starts_with("line 3: "));
        assert!(wrong("value(\"a) = 1").contains("not closed"));
        assert!(wrong("\n\n\nput a b").starts_with("line 4: "));
        let is_refused = |text: &str, what: &str| {
            let said = wrong(text);
            assert!(said.contains(what), "{text}: {said}");
        };
        let put = r#"{"success": [{"put": {"key": "a", "vlaue": "b"}}]}"#;
        is_refused(put, "put has no \"vlaue\": did you mean \"value\"?");
        let compare =
            r#"{"compare": [{"key": "a", "op": "=", "traget": "version", "version": 1}]}"#;
        is_refused(compare, "did you mean \"target\"?");
        let two = r#"{"compare": [{"key": "a", "op": "=", "target": "version", "version": 1, "value": "b"}]}"#;
        is_refused(two, "has one target");
        let nested = r#"{"success": [{"transaction": {"success": [
            {"range": {"start": "a", "en": "b"}}]}}]}"#;
        is_refused(nested, "line 2: range has no \"en\": did you mean \"end\"?");
        is_refused(
            r#"{"success": [{"put": {"key": "a", "key_base64": "Yg==", "value": "b"}}]}"#,
            "twice",
        );
        is_refused(r#"{"success": []} {"failure": []}"#, "line 1: ");
        is_refused("\n\ndel --prefix", "line 3: ");
        is_refused("mdo(a) = 1", "did you mean \"mod\"?");
    }
}
