//! Two stores with one cluster id stay apart, and both sides say so.

use quorate_harness::{Finished, TIMEOUT, run, wait_for};

use super::bootstrap::{Site, THREE};

impl Site {
    /// Runs a command that asks only this node at first.
    fn at(&self, id: usize, words: &str) -> Finished {
        let options = ["--endpoints", &self.clients[id], "--timeout-ms", "30000"];
        run(self.command(id).args(options).args(words.split(' ')))
    }

    fn status(&self, id: usize) -> serde_json::Value {
        serde_json::from_str(&self.ask(id, "GET /v1/status").1).unwrap_or_default()
    }

    fn stale(&self, id: usize, key: &str) -> (u16, String) {
        self.ask(id, &format!("GET /v1/kv/{key}?consistency=stale"))
    }

    /// Restores the backup on these nodes, and starts them. Each has the key afterwards.
    async fn restore(&mut self, ids: [usize; 2], key: &str) -> u64 {
        THREE.iter().for_each(|id| self.kill(*id));
        for id in ids {
            self.wipe(id);
            let backup = self.path(0, ".backup");
            self.run(id, &format!("restore {} --id {id}", backup.display()));
            self.start(id, THREE, &[]);
        }
        self.put(&ids, key).await
    }

    /// Writes a key, and returns the store id.
    async fn put(&self, ids: &[usize], key: &str) -> u64 {
        self.at(ids[0], &format!("put {key} 1")).success();
        let has = || ids.iter().all(|id| self.stale(*id, key).0 == 200);
        wait_for(key, TIMEOUT, async || has().then_some(())).await;
        self.status(ids[0])["store"].as_u64().unwrap()
    }

    /// Waits until the node has met that store again and again.
    async fn meets(&self, id: usize, store: u64) {
        let has_met = || self.status(id)["other_stores"][0]["store"] == store;
        wait_for("the other store", TIMEOUT, async || has_met().then_some(())).await;
    }

    async fn names_both(&self, id: usize, stores: [u64; 2]) {
        let names =
            |said: &Finished| stores.iter().all(|it| said.out.contains(&format!("store {it:x}")));
        let doctor =
            wait_for("both names", TIMEOUT, async || Some(self.at(id, "doctor")).filter(names))
                .await;
        assert!(doctor.code == Some(1) && doctor.out.starts_with("TWO CLUSTERS"), "{doctor:?}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_member_of_an_earlier_restore_neither_joins_nor_stops_the_later_one() {
    let mut site = Site::with_data(THREE).await;
    site.run(1, &format!("backup save {}", site.path(0, ".backup").display()));
    let first = site.restore([1, 3], "first").await;
    let second = site.restore([1, 2], "second").await;
    site.start(3, THREE, &[]);
    site.start(1, THREE, &[]);
    for (id, other) in [(1, first), (2, first), (3, second)] {
        site.meets(id, other).await;
        site.names_both(id, [first, second]).await;
    }
    for id in [1, 2] {
        wait_for("health", TIMEOUT, async || (site.ask(id, "GET /health").0 == 200).then_some(()))
            .await;
    }
    assert_eq!(site.put(&[1, 2], "third").await, second);
    assert_ne!(site.ask(3, "GET /health").0, 200);
    assert_eq!(THREE.iter().filter_map(|id| site.exit_code(*id)).next(), None);

    // The advice of doctor.
    site.kill(3);
    let saved = site.path(3, ".backup").display().to_string();
    site.run(3, &format!("recover --from {} --out {saved}", site.path(3, "").display()));
    assert!(site.at(1, &format!("export --from {saved}")).success().contains("first"));
    site.at(1, "member remove 3 --yes --force").success();
    site.at(1, &format!("member add 3 --peer {} --client {}", site.peers[3], site.clients[3]))
        .success();
    site.wipe(3);
    site.start(3, THREE, &["--join", &site.clients[1].clone()]);
    assert_eq!(site.put(THREE, "fourth").await, second);
    wait_for("an all-clear", TIMEOUT, async || {
        (site.at(3, "doctor").code == Some(0)).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_new_member_of_a_second_store_does_not_overwrite_the_only_copy_of_the_first() {
    let mut site = Site::with_data(THREE).await;
    let first = site.put(THREE, "first").await;
    site.kill(3);
    site.wipe(1);
    site.wipe(2);
    site.bootstrap_without_third([1, 2]);
    let second = site.put(&[1, 2], "second").await;
    site.at(1, &format!("member add 4 --peer {} --client {}", site.peers[4], site.clients[4]))
        .success();
    site.start(4, &[1, 2, 3, 4], &["--join", &site.clients[1].clone()]);
    site.put(&[1, 2, 4], "third").await;
    // Node 3 has never met node 4, so only the store id keeps them apart.
    site.start(3, THREE, &[]);
    site.meets(4, first).await;
    site.names_both(3, [first, second]).await;
    assert_eq!(
        [site.stale(3, "order").0, site.stale(3, "second").0],
        [200, 404],
        "{}",
        site.log(3)
    );
}

#[tokio::test]
async fn a_node_records_its_store_and_finds_it_again_if_the_record_is_missing() {
    let mut site = Site::with_data(&[1]).await;
    let line = format!("store = {}\n", site.status(1)["store"]);
    let file = site.path(1, "/identity.toml");
    let recorded = || std::fs::read_to_string(&file).ok().filter(|text| text.contains(&line));
    let text = wait_for("the record", TIMEOUT, async || recorded()).await;
    site.kill(1);
    std::fs::write(&file, text.replace(&line, "")).unwrap();
    site.start(1, &[1], &[]);
    wait_for("a new record", TIMEOUT, async || recorded()).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_member_that_may_have_the_only_copy_of_a_store_is_removed_only_by_force() {
    let mut site = Site::with_data(THREE).await;
    let first = site.put(THREE, "first").await;
    site.kill(3);
    site.wipe(1);
    site.wipe(2);
    site.bootstrap_without_third([1, 2]);
    let second = site.put(&[1, 2], "second").await;
    let assert_refused = |site: &Site| {
        for line in
            ["member replace 3 --yes", "member remove 3 --yes", "member remove 3 --yes --json"]
        {
            let (code, said) = site.at(1, line).code_and_text();
            assert!(
                code == Some(2) && said.contains("n3 may have the only copy"),
                "{line}: {said}"
            );
        }
    };
    assert_refused(&site);
    site.start(3, THREE, &[]);
    site.names_both(1, [first, second]).await;
    assert_refused(&site);
    site.kill(3);
    assert_refused(&site);
    site.at(1, "member replace 3 --yes --force").success();
}

#[tokio::test]
async fn doctor_says_why_a_node_with_the_number_of_an_earlier_restore_does_not_campaign() {
    let mut site = Site::with_data(&[1]).await;
    let backup = site.path(0, ".backup");
    site.run(1, &format!("backup save {}", backup.display()));
    site.wipe(1);
    site.configure(1, THREE);
    site.run(1, &format!("restore {} --id 1", backup.display()));
    // This is what the node records when a node of the earlier restore accepts it.
    let file = site.path(1, "/identity.toml");
    let identity = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("store = 255\n{identity}")).unwrap();
    site.start(1, THREE, &[]);
    wait_for("the node", TIMEOUT, async || site.status(1).get("waiting").map(drop)).await;
    let said = run(site.command(1).arg("doctor")).text();
    assert!(said.contains("n1: it has joined store ff") && said.contains("again"), "{said}");
}
