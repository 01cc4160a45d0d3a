//! Inputs that break a careless parser, and that random damage would seldom make.

use quorate_protocol::wire::client::Success;
use quorate_state::kv::encode_reply;

use crate::targets::etcd_files::varint;
use crate::targets::{Target, parts};
use crate::watched;

/// Feeds an input to a parser. `refusal` is a part of the reason, or `None` if it must be accepted.
fn expect(name: &'static str, refusal: Option<&'static str>, input: fn() -> Vec<u8>) {
    watched(move |announce| {
        drop(announce.send(format!("an input of {name}")));
        let verdict = Target::named(name).feed(&input());
        match refusal {
            Some(part) => {
                assert!(verdict.as_ref().is_err_and(|it| it.contains(part)), "{verdict:?}");
            }
            None => assert_eq!(verdict, Ok(())),
        }
    });
}

/// A parser's first sample, in which the first `old` is replaced.
fn sample_with(name: &str, old: &[u8], new: &[u8]) -> Vec<u8> {
    replaced((Target::named(name).samples)().swap_remove(0), old, new)
}

fn replaced(mut input: Vec<u8>, old: &[u8], new: &[u8]) -> Vec<u8> {
    let at = input.windows(old.len()).position(|it| it == old).expect("the input has it");
    input.splice(at..at + old.len(), new.iter().copied());
    input
}

#[test]
fn each_comma_in_a_connection_header_does_not_become_a_header() {
    expect("request_heads", None, || {
        format!("GET / HTTP/1.1\r\nConnection: upgrade{}\r\n\r\n", ",".repeat(100_000)).into()
    });
}

#[test]
fn a_password_that_is_a_list_is_not_loaded() {
    expect("etcd_json", Some("the password must be a string"), || {
        format!("\x04{{\"password\":[{}0]}}", "0,".repeat(1 << 17)).into()
    });
}

#[test]
fn a_number_is_read_whole_wherever_it_is_in_a_long_request() {
    expect("etcd_json", None, || format!("\x02{{{:90}\"TTL\":1.5e1}}", "").into());
}

#[test]
fn a_request_with_too_many_empty_operations_is_not_decoded() {
    expect("etcd_protobuf", Some("too many"), || [vec![0], b"\x12\0".repeat(10_000)].concat());
    expect("etcd_json", Some("too many"), || {
        format!("\0{{\"success\":[{}{{}}]}}", "{},".repeat(10_000)).into()
    });
}

#[test]
fn an_entry_of_etcd_can_follow_the_highest_index() {
    expect("etcd_log", None, || {
        let entry = [vec![2], varint(3, u64::MAX)].concat();
        parts::join([vec![1], entry.clone(), entry])
    });
}

#[test]
fn a_backup_gets_no_memory_for_a_chunk_that_it_only_announces() {
    expect("backup", Some("cut short"), || {
        let mut file = (Target::named("backup").samples)().swap_remove(1);
        let chunk = 12 + usize::from(file[8]);
        file[chunk + 3] = 0x0f;
        file
    });
}

#[test]
fn a_reply_that_is_nested_without_end_is_refused() {
    expect("backup", Some("nested"), || {
        let mut reply = encode_reply(&Ok(Success::Empty)).to_vec();
        for _ in 0..5_000 {
            reply = [b"\x81\xa1t\x94\0\0\xc3\x91\xc6", &reply.len().to_be_bytes()[4..], &reply]
                .concat();
        }
        let lease = parts::join([[5, 0, 0, 0, 0, 0, 0, 0, 7]]);
        let name = [&[4][..], &(1_u64 << 52).to_be_bytes(), &[0xff; 8]].concat();
        sample_with("backup", &lease, &[parts::join([name, reply]), lease.clone()].concat())
    });
}

#[test]
fn an_archived_log_cannot_begin_at_the_highest_index() {
    expect("archive_log", Some("its head cannot be read"), || {
        sample_with("archive_log", b"after\0", b"after\xcf\xff\xff\xff\xff\xff\xff\xff\xff")
    });
}

#[test]
fn a_base_that_no_log_continues_is_not_tried_for_ever() {
    expect("archive", Some("nearest moment"), || {
        // The newer base now sorts first, and the log after the older one gets a foreign name.
        let sample = sample_with("archive", b"/000000000012-12-", b"/000000000012-0-");
        replaced(sample, b"/000000000012-1-", b"/x")
    });
}

#[test]
fn an_open_quote_before_many_lines_is_found_in_one_pass() {
    expect("import", Some("no closing quote"), || {
        format!("3a\t\"{}", "b\n".repeat(300_000)).into()
    });
}

#[test]
fn a_long_unknown_name_is_not_compared_with_the_known_ones() {
    watched(|_| {
        let strict = Target { bytes_per_byte: 16, ..*Target::named("txn") };
        let verdict = strict.feed(format!("\n{}", "a".repeat(1 << 16)).as_bytes());
        assert!(verdict.is_err_and(|reason| reason.contains("the choices are")));
    });
}
