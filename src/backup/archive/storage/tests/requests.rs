//! Uploads, downloads and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{Arc, Barrier, OnceLock};
use std::time::Duration;

use super::super::bucket::Bucket;
use super::super::upload::UploadParts;
use super::super::{Storage, Upload, read_whole, write_whole};
use super::{EMPTY_LIST, KEYS, Mock, Seen, error};

const TEXT: &str = "abcdefghijklmnopqr";

/// Answers an upload as rclone's server does.
fn accept(request: &Seen) -> (u16, String) {
    let body = if request.head.contains("&uploads") {
        "<InitiateMultipartUpload><UploadId>u</UploadId></InitiateMultipartUpload>"
    } else if request.head.starts_with("POST") {
        "<CompleteMultipartUploadResult/>"
    } else {
        ""
    };
    (200, body.to_owned())
}

fn small_parts(bucket: &Bucket) -> Box<UploadParts<'_>> {
    let mut parts = Box::new(UploadParts::new(bucket, "file"));
    parts.part_bytes = 4;
    parts.longest_wait = Duration::ZERO;
    parts
}

fn joined(mock: &Mock) -> String {
    let number = |it: &Seen| it.head.split_once("partNumber=").unwrap().1.chars().next();
    let parts = mock.seen("partNumber=").into_iter().map(|it| (number(&it), it.body));
    BTreeMap::from_iter(parts).into_values().collect()
}

fn list_of(name: &str) -> String {
    format!(
        "<ListBucketResult><Contents><Key>{name}</Key><Size>1</Size></Contents></ListBucketResult>"
    )
}

#[test]
fn the_writer_does_not_wait_for_a_slow_server() {
    let written = Arc::new(OnceLock::new());
    let gate = Arc::clone(&written);
    let mock = Mock::start(move |request| {
        if request.head.starts_with("PUT") {
            gate.wait();
        }
        accept(request)
    });
    let (_home, bucket) = mock.bucket(&format!("{KEYS} TMPDIR=$HOME"), "");
    let mut parts = small_parts(&bucket);
    parts.write_all(TEXT.as_bytes()).unwrap();
    written.set(()).unwrap();
    parts.finish().unwrap();
    assert_eq!(joined(&mock), TEXT);
    assert_eq!(mock.seen("if-none-match: *")[0].body.matches("<Part>").count(), 5);
}

#[test]
fn an_upload_needs_neither_a_temporary_directory_nor_conditional_writes() {
    let mock = Mock::start(|request| match request.head.contains("if-none-match") {
        true => (400, error("NotImplemented")),
        false => accept(request),
    });
    let (_home, bucket) = mock.bucket(&format!("{KEYS} TMPDIR=$HOME/missing"), "");
    let mut parts = small_parts(&bucket);
    parts.write_all(TEXT.as_bytes()).unwrap();
    parts.finish().unwrap();
    assert_eq!(joined(&mock), TEXT);
}

#[test]
fn a_refused_upload_is_aborted_and_succeeds_only_if_the_file_exists() {
    for (refused, listed) in [("partNumber=2", "x"), ("if-none", "file.age"), ("if-none", "file")] {
        let mock = Mock::start(move |request| match &request.head {
            head if head.contains(refused) => (412, String::new()),
            head if head.starts_with("GET") => (200, list_of(listed)),
            _ => accept(request),
        });
        let (_home, bucket) = mock.bucket(&format!("{KEYS} TMPDIR=$HOME"), "");
        let mut parts = small_parts(&bucket);
        let _ = parts.write_all(TEXT.as_bytes());
        assert_eq!(parts.finish().is_ok(), listed == "file");
        assert!(!mock.seen("DELETE").is_empty());
    }
}

#[test]
fn an_error_that_may_pass_is_retried() {
    let expired = error("ExpiredToken");
    for first in [(307, ""), (400, &*expired), (403, &expired), (200, "<ListBucketResult><Con")] {
        let (_home, bucket) = Mock::script(&[first, (200, EMPTY_LIST)]).bucket(KEYS, "");
        assert!(bucket.list("").unwrap().is_empty());
    }
}

#[test]
fn a_put_with_an_error_in_its_body_is_not_stored() {
    let mock = Mock::script(&[(200, &error("InternalError")), (200, "<Error><Co"), (403, "")]);
    assert!(write_whole(&mock.bucket(KEYS, "").1, "file", b"x").is_err());
}

#[test]
fn a_list_begins_after_a_name_even_if_the_server_ignores_that() {
    let mock = Mock::script(&[(200, &list_of("b"))]);
    let (_home, bucket) = mock.bucket(KEYS, "");
    assert_eq!(bucket.list_after("", "a").unwrap().len(), 1);
    assert!(bucket.list_after("", "b").unwrap().is_empty());
    assert!(!mock.seen("start-after=b").is_empty());
}

#[test]
fn parallel_reads_keep_their_connections() {
    let together = Barrier::new(32);
    let mock = Mock::start(move |_| {
        together.wait();
        (206, "x".to_owned())
    });
    let (_home, bucket) = mock.bucket(KEYS, "");
    for _ in 0..2 {
        std::thread::scope(|scope| {
            for _ in 0..32 {
                scope.spawn(|| read_whole(&bucket, "file", 1).unwrap());
            }
        });
    }
    assert_eq!(BTreeSet::from_iter(mock.seen("").iter().map(|it| it.connection)).len(), 32);
}
