//! A node that runs within a memory limit starts within it.

use quorate_client::Expect;
use quorate_harness::Setup;

use crate::quorate;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_start_with_a_long_log_needs_no_more_memory_than_the_running_node() {
    let more = "[raft]\nsnapshot_bytes = 1_000_000_000\nsnapshot_entries = 1_000_000_000\n";
    let mut cluster = Setup::new(quorate(), 1).more(more).count_heap().start();
    let client = cluster.client().await;
    // Swaps that fail fill only the log. Stored values of this size would cause a checkpoint.
    for number in 0..=u8::MAX {
        let value = Some(vec![number; 500_000].into());
        let swap = client.compare_and_swap("key/7", Expect::Absent, value).await.unwrap();
        assert_eq!(swap.swapped, number == 0);
    }
    let revision = client.put("key/7", vec![u8::MAX; 500_000]).await.unwrap().revision;
    assert_eq!(cluster.status(1).await.unwrap().snapshot_index, 0, "the log must stay long");
    let running = cluster.heap(1).peak >> 20;
    cluster.restart_all();
    let read = client.get("key/7").await.unwrap();
    assert_eq!(read.revision, revision);
    assert!(read.entry.unwrap().value == vec![u8::MAX; 500_000]);
    let starting = cluster.heap(1).peak >> 20;
    assert!(starting <= running, "it ran with {running} MiB and started with {starting} MiB");
}
