//! Tests of decoding ranges and transactions, including the error messages.

use std::assert_matches;

use super::*;

/// A request `[7, {transaction: ...}]` as a client writes it.
fn asked(op: &Op) -> Result<Decoded, Malformed> {
    decode(|out| encode_request(out, 7, op, 0))
}

fn why(op: &Op) -> Failure {
    match asked(op) {
        Ok(Decoded::Refused { id: 7, failure }) => failure,
        other => panic!("not refused: {other:?}"),
    }
}

fn put(key: &str) -> Op {
    Op::Put(Put { key: bytes(key), value: bytes("1"), ..Put::default() })
}

fn doing(success: Vec<Op>) -> Op {
    Op::Transaction(Transaction { success, ..Transaction::default() })
}

#[test]
fn a_range_names_its_keys_in_one_of_two_ways() {
    let range = accepted("range", 2, |out| {
        argument(out, "start", b"");
        argument(out, "end", b"b");
    });
    assert_eq!(range, Op::Range(Range::of(KeyRange::between("", "b"))));
    let failure = refused("range", 2, |out| {
        argument(out, "prefix", b"a");
        argument(out, "end", b"b");
    });
    let text = "range: `prefix` cannot be combined with `start` or `end`";
    says(&failure, ErrorCode::BadRequest, text);
}

#[test]
fn a_misspelled_prefix_does_not_delete_everything() {
    let failure = refused("delete_range", 1, |out| argument(out, "prefx", b"a"));
    assert!(failure.message.starts_with("delete_range: `prefx` is not"), "{failure}");
    let failure = refused("delete_range", 1, |out| argument(out, "end", b"a"));
    says(&failure, ErrorCode::BadRequest, "delete_range: `start` or `prefix` is missing");
}

#[test]
fn a_page_may_start_after_the_longest_key() {
    let range = Range::of(KeyRange::all());
    let long = vec![b'k'; 4_096];
    assert_matches!(asked(&Op::Range(range.beyond(&long))), Ok(Decoded::Request(_)));
    let failure = why(&Op::Range(range.beyond(&[b'k'; 4_097])));
    says(&failure, ErrorCode::TooLarge, "range: start is 4098 bytes, the limit is 4097");
}

#[test]
fn an_error_within_a_transaction_names_its_position() {
    let long = "k".repeat(5_000);
    let failure = why(&doing(vec![put("a"), doing(vec![put(&long)])]));
    let text = "transaction: success[1]: transaction: success[0]: put: key is 5000 bytes, the \
                limit is 4096";
    says(&failure, ErrorCode::TooLarge, text);
}

#[test]
fn what_cannot_be_a_part_of_a_transaction_is_refused() {
    let swap = CompareAndSwap { key: bytes("a"), expect: Expect::Absent, value: None };
    let stale = Get { key: bytes("a"), consistency: Consistency::Stale, ..Get::default() };
    for (op, word) in [
        (Op::Ping, "ping"),
        (Op::Members, "members"),
        (Op::CompareAndSwap(swap), "compare_and_swap"),
        (Op::Get(stale), "consistency"),
        (Op::Range(Range { revision: 3, ..Range::of(KeyRange::all()) }), "revision"),
        (Op::Lease(LeaseOp::Revoke(7)), "lease_revoke"),
    ] {
        let failure = why(&doing(vec![op]));
        assert_eq!(failure.code, ErrorCode::BadRequest);
        assert!(failure.message.contains(word), "{}", failure.message);
    }
}

#[test]
fn a_transaction_has_no_more_operations_than_allowed_also_when_they_are_nested() {
    assert_matches!(asked(&doing(vec![put("a"); 128])), Ok(Decoded::Request(_)));
    for ops in [vec![put("a"); 129], vec![doing(vec![put("a"); 64]); 2]] {
        let failure = why(&doing(ops));
        assert_eq!(failure.code, ErrorCode::TooLarge);
        assert!(failure.message.ends_with("the limit is 128"), "{}", failure.message);
    }
}

#[test]
fn a_comparison_takes_its_operand_under_either_name() {
    for name in ["version", "value"] {
        let op = accepted("transaction", 1, |out| {
            pack::text(out, "compare");
            pack::array(out, 1);
            pack::map(out, 4);
            argument(out, "key", b"a");
            argument(out, "target", b"version");
            argument(out, "op", b"<");
            pack::text(out, name);
            pack::uint(out, 3);
        });
        let compare =
            Compare { key: bytes("a"), relation: Relation::Less, target: Target::Version(3) };
        assert_eq!(
            op,
            Op::Transaction(Transaction { compare: vec![compare], ..Default::default() })
        );
    }
}

#[test]
fn a_wrong_comparison_is_refused_with_the_valid_choices() {
    let compare = |target: &'static [u8], op: &'static [u8]| {
        refused("transaction", 1, |out| {
            pack::text(out, "compare");
            pack::array(out, 1);
            pack::map(out, 3);
            argument(out, "key", b"a");
            argument(out, "target", target);
            argument(out, "op", op);
        })
    };
    let text =
        "transaction: compare[0]: `op` must be one of \"=\", \"!=\", \"<\", \">\", not \"==\"";
    says(&compare(b"value", b"=="), ErrorCode::BadRequest, text);
    assert!(compare(b"size", b"=").message.contains("\"mod_revision\""));
    let text = "transaction: compare[0]: `version` is missing";
    says(&compare(b"version", b"="), ErrorCode::BadRequest, text);
}
