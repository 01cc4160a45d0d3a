//! A program written against version 0.5.0, with what is new in the client. Do not change it: what
//! fails to compile or to run here breaks programs that people have.

use std::collections::BTreeMap;

use quorate_client::{Error, ErrorCode, Failure, Status, Success};
use quorate_harness::Cluster;

use super::SOON;
use crate::quorate;

#[tokio::test]
async fn a_client_sees_what_takes_the_space_and_that_a_prefix_is_full() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await.with_deadline(SOON);
    cluster.quorate(&["quota", "set", "tenant/", "100KB"]).success();
    client.put("tenant/a", vec![0; 85_000]).await.unwrap();
    let refused = client.put("tenant/b", vec![0; 85_000]).await;
    let Err(Error::NotExecuted { code, message, leader: _ }) = refused else {
        panic!("{refused:?}")
    };
    assert!(Failure::new(code, message).is_out_of_space());

    let warning = async || client.status().await.ok().filter(|it| it.prefixes_near_quota == 1_u64);
    let status = quorate_harness::wait_for("a prefix near its quota", SOON, warning).await;
    let Status { data_level, size_bytes, size_parts, alarms_since, archives, .. } = status;
    assert!(data_level >= Some(4_u64));
    let parts: BTreeMap<String, u64> = size_parts;
    assert!(parts["keys"] >= 85_000 && parts.values().sum::<u64>() == size_bytes);
    let _: BTreeMap<String, String> = alarms_since;
    let archives: Vec<(u64, String, u64, u64)> =
        archives.into_iter().map(|it| (it.id, it.name, it.revision, it.lag_ms)).collect();
    assert!(archives.is_empty());
}

#[test]
fn a_program_builds_replies_for_its_own_tests() {
    let full = Failure::out_of_space("the quota is reached");
    assert_eq!(full.code, ErrorCode::Overloaded);
    let full = full.without_session();
    assert!(full.code == ErrorCode::TooLarge && full.is_out_of_space());
    let mut reply = Success::Append { revision: 1, index: 2, length: 3 };
    reply.set_revision(7);
    assert_eq!(reply, Success::Append { revision: 7, index: 2, length: 3 });
}
