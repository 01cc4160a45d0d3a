//! `quorate top` in a cluster that is partly upgraded.

use quorate_harness::Setup;

use super::upgrades::{TODAY, VERSION_0_4_0, binary};

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn top_names_a_node_of_an_older_version_and_does_not_disturb_it() {
    for level in 0..VERSION_0_4_0 {
        let mut cluster = Setup::new(&binary(TODAY), 3).prepare();
        cluster.start_node_with(1, &binary(level));
        (2..=3).for_each(|id| cluster.start_node(id));
        cluster.leader().await;
        let text = cluster.quorate(&["top"]).success();
        assert!(text.contains("n1 runs an older version"), "{text}");
        let refusal = cluster.quorate(&["top", "--close", "n1/127.0.0.1:1"]).err;
        assert!(refusal.contains("n1 runs an older version"), "{refusal}");
        let alone = cluster.quorate(&["top", "--endpoints", cluster.endpoint(1)]).err;
        assert!(alone.contains("runs an older version"), "{alone}");
        assert!(cluster.status(1).await.is_some());
    }
}
