//! One flipped bit in the checkpoint of a single node, whose log is trimmed.

use super::*;

/// Checks what `doctor`, `recover` and a start make of a bit that has flipped in `text`, in the file
/// or folder `part`.
async fn assert_is_named_and_corrected(part: &str, text: &str) {
    let mut stopped = Stopped::new(1, "segments").await;
    let path = stopped.dir.join(part);
    if path.is_dir() {
        spoil_all(&path, text);
    } else {
        assert!(spoil(&path, text));
    }
    let before = files(&stopped.dir);
    let said = stopped.doctor().success();
    assert!(said.contains(&format!("{part} has a flipped bit")), "{said}");
    assert!(said.contains("the next start repairs its checkpoint: check this disk"), "{said}");
    assert!(stopped.recover().success().contains(&format!("{KEYS} keys")));
    assert_eq!(files(&stopped.dir), before);
    stopped.cluster.start_node(1);
    assert_eq!(keys(&stopped.cluster).await.len(), KEYS);
    stopped.cluster.kill(1);
    let said = stopped.doctor().success();
    assert!(said.contains("nothing is wrong"), "{said}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_flipped_bit_in_a_long_current_value_is_named_by_doctor_and_costs_no_key() {
    assert_is_named_and_corrected("state/values", "<004>").await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_flipped_bit_in_the_database_is_named_by_doctor_and_costs_no_key() {
    assert_is_named_and_corrected("state/db", "<041>").await;
}
