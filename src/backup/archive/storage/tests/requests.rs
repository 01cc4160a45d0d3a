//! Uploads, downloads and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::{Arc, Barrier, OnceLock};
use std::time::Duration;

use super::super::bucket::Bucket;
use super::super::upload::UploadParts;
use super::super::{Storage, Upload, read_whole, write_whole};
use super::{EMPTY_LIST, KEYS, Mock, Seen, error, home};

const TEXT: &str = "abcdefghijklmnopqr";

/// Answers an upload as rclone's server does.
fn accept(request: &Seen) -> (u16, String) {
    let body = if request.head.contains("?uploads") {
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

/// A bucket that denies new objects without the key `alias/backups`. Like Amazon, it refuses the
/// headers in any other request. `default` is its answer about its default encryption.
fn demanding_kms(default: (u16, &'static str)) -> Mock {
    Mock::start(move |request| {
        let has = |text| request.head.contains(text);
        let begins_object = has("?uploads") || (has("PUT ") && !has("partNumber"));
        match begins_object {
            _ if has("?encryption") => (default.0, default.1.to_owned()),
            true if !has("encryption: aws:kms\r") || !has("kms-key-id: alias/backups\r") => {
                (403, error("AccessDenied"))
            }
            false if has("x-amz-server-side-encryption") => (400, error("InvalidArgument")),
            _ => accept(request),
        }
    })
}

fn write_whole_and_in_parts(bucket: &Bucket) {
    write_whole(bucket, "small", b"x").unwrap();
    let mut parts = small_parts(bucket);
    parts.write_all(TEXT.as_bytes()).unwrap();
    parts.finish().unwrap();
}

#[test]
fn new_objects_ask_for_the_configured_encryption() {
    let mock = demanding_kms((403, ""));
    let profile = "[default]\nserver_side_encryption = aws:kms\nsse_kms_key_id = alias/backups";
    for (variable, config) in [("AWS_SSE_KMS_KEY_ID=alias/backups", ""), ("", profile)] {
        let (_home, bucket) = mock.bucket(&format!("{KEYS} TMPDIR=$HOME {variable}"), config);
        write_whole_and_in_parts(&bucket);
    }
}

#[test]
fn a_bucket_that_demands_its_default_encryption_needs_no_setting() {
    let mock = demanding_kms((
        200,
        "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
         <KMSMasterKeyID>alias/backups</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule>",
    ));
    write_whole_and_in_parts(&mock.bucket(&format!("{KEYS} TMPDIR=$HOME"), "").1);
    assert_eq!(mock.seen("?encryption").len(), 1);
}

#[test]
fn an_unknown_encryption_is_not_guessed_and_its_setting_is_named() {
    let mock = demanding_kms((403, ""));
    let said = write_whole(&mock.bucket(KEYS, "").1, "file", b"x").unwrap_err().to_string();
    assert!(said.contains("AccessDenied") && said.contains("AWS_SERVER_SIDE_ENCRYPTION"), "{said}");
    assert_eq!(mock.seen("PUT ").len(), 1);
    for wrong in ["kms", "AES256 AWS_SSE_KMS_KEY_ID=a"] {
        let variables =
            format!("{KEYS} AWS_ENDPOINT_URL={} AWS_SERVER_SIDE_ENCRYPTION={wrong}", mock.url);
        let said = Bucket::at("bucket", home(&variables, "").1).err().unwrap().to_string();
        assert!(said.contains("AWS_SERVER_SIDE_ENCRYPTION"), "{said}");
    }
}
