//! A node that runs within a memory limit starts within it.

use quorate_harness::Setup;

use super::quorate;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_start_with_a_long_log_needs_no_more_memory_than_the_running_node() {
    // A large history would hide the memory that reading the log takes.
    let more = "history_bytes = 4_194_304\n[raft]\nsnapshot_bytes = 1_000_000_000\n";
    let mut cluster = Setup::new(quorate(), 1).more(more).count_heap().start();
    let client = cluster.client().await;
    let mut revision = 0;
    for number in 0..=u8::MAX {
        let put = client.put(format!("key/{}", number % 8), vec![number; 500_000]);
        revision = put.await.unwrap().revision;
    }
    let running = cluster.heap(1).peak >> 20;
    cluster.restart_all();
    let read = client.get("key/7").await.unwrap();
    assert_eq!(read.revision, revision);
    assert!(read.entry.unwrap().value == vec![u8::MAX; 500_000]);
    let starting = cluster.heap(1).peak >> 20;
    assert!(starting <= running, "it ran with {running} MiB and started with {starting} MiB");
}
