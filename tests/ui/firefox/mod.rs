//! The main tasks in a second browser, on a cluster that requires TLS and tokens.

use std::sync::Arc;

use quorate_client::Security;
use quorate_net::tls::{Files, Keyring, Role};

use self::driver::{CONTROL, ENTER, Firefox};
use super::*;

mod driver;

/// Returns the cluster and its first token.
async fn secured_cluster() -> (Cluster, String) {
    // The leader must change only when the page asks for it, also on a busy machine.
    let settings = format!("{LONG_ELECTION_TIMEOUT}[tls]\nmode = \"require\"\n");
    let mut cluster = Setup::new(quorate(), 2).more(&settings).prepare();
    cluster.quorate(&["certs", "init"]).success();
    for id in ["1", "2"] {
        cluster.quorate(&["certs", "node", id]).success();
    }
    let files = Files { ca: cluster.dir.path().join("certs/ca.pem"), own: None };
    let keyring = Arc::new(Keyring::open(files, Role::Client).unwrap());
    cluster.dial(Security::Tls { keyring, or_clear: false });
    cluster.start_all();
    cluster.leader().await;
    let token = cluster.quorate(&["auth", "init"]).trimmed().success();
    cluster.show(&token);
    (cluster, token)
}

#[tokio::test]
#[ignore = "needs Firefox"]
async fn the_main_tasks_work_in_firefox_behind_tls() {
    let mut firefox = Firefox::start().await;
    let (cluster, token) = secured_cluster().await;
    let client = cluster.client().await;
    let stored = async || client.get("app/a").await.unwrap().entry.unwrap().value;
    client.put("app/a", "one\ntwo\n").await.unwrap();
    cluster.settled().await;
    let follower = 3 - cluster.leader().await;

    // A link to the replay, and the one to the metrics, work after signing in.
    firefox.open(&format!("https://{}/ui/#film", cluster.endpoint(follower))).await;
    firefox.until("document.activeElement.id === 'token'").await;
    firefox.write(&format!("{token}{ENTER}")).await;
    firefox.until("document.querySelector('.steps .now')").await;
    for label in ["Metrics", "/metrics"] {
        firefox.press(label).await;
    }
    firefox.until_text("# TYPE quorate_").await;

    for label in ["Keys", "▸ app/", "a", "Edit"] {
        firefox.press(label).await;
    }
    firefox.write("my ").await;
    let theirs = "one\ntheir two\n";
    client.put("app/a", theirs).await.unwrap();
    firefox.write(&format!("{CONTROL}{ENTER}{ENTER}")).await;
    firefox.press("Keep their changes too").await;
    assert_eq!(stored().await, theirs);
    firefox.press("Write").await;
    firefox.until_text("version 3").await;
    assert_eq!(stored().await, "my one\ntheir two\n");
    firefox.press("Undo").await;
    firefox.until_text("version 4").await;
    assert_eq!(stored().await, theirs);
    firefox.press("History").await;
    firefox.until_text("The key was created then.").await;

    firefox.press("Members").await;
    firefox.press(&format!("What can be done with n{follower}")).await;
    firefox.press("Hand leadership over").await;
    firefox.until_text(&format!("n{follower} is the leader.")).await;
    assert_eq!(cluster.leader().await, follower);
    // The client dials several nodes and closes all but the first to answer, which Firefox logs.
    firefox.complaints.retain(|it| !it.contains("/v1/session"));
    assert!(firefox.complaints.is_empty(), "{:#?}", firefox.complaints);
}
