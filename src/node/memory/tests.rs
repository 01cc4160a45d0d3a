use super::*;

fn config(mebibytes: u64, more: &str) -> Config {
    let text = format!(
        "[cluster]\nname = \"test\"\n[runtime]\nmemory_bytes = {}\n{more}\n[[node]]\nid = 1\n\
         client = \"127.0.0.1:7101\"\npeer = \"127.0.0.1:7201\"\ndata_dir = \"n1\"\n",
        mebibytes * MIB
    );
    let none = Default::default();
    let parsed = Config::parse("config.toml", &text, Path::new(""), &none, &[], None);
    fitted(&parsed.unwrap_or_else(|errors| panic!("{errors}")).0, Share::All)
}

const SIZES: [u64; 3] = [256, 1 << 10, 16 << 10];

#[test]
fn the_default_limits_fit_in_nine_tenths_of_the_memory() {
    for mebibytes in SIZES.into_iter().chain((300..40_000).step_by(997)) {
        let config = config(mebibytes, "");
        let (table, limits) = (table(&config), &config.limits);
        assert!(table.sum() <= table.total / 10 * 9, "{table:?}");
        assert!(limits.connections * CONNECTION_BYTES <= table.clients, "{table:?}");
        let lendable = table.clients + table.data + table.history;
        assert!(limits.watches * WATCH_STREAM_BYTES <= lendable, "{table:?}");
        assert!(limits.watches >= 13_000 && limits.connections >= 1_400, "{mebibytes}");
        assert_eq!(warning(&config), None);
    }
}

#[test]
fn the_manual_has_the_table() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../actors/budget/README.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    for (row, (name, _)) in table(&config(256, "")).rows().into_iter().enumerate() {
        let cells = SIZES.map(|size| (table(&config(size, "")).rows()[row].1 / MIB).to_string());
        let start = format!("| {name} | {} |", cells.join(" | "));
        assert!(manual.replace(',', "").contains(&start), "{start}");
    }
}

#[test]
fn settings_that_cannot_fit_are_kept_and_named() {
    for (section, key, value) in [
        ("storage", "quota_bytes", 200 << 20),
        ("storage", "history_bytes", 200 << 20),
        ("storage", "sled_cache_bytes", 200 << 20),
        ("raft", "uncommitted_bytes", 100 << 20),
        ("limits", "watches", 30_000),
        ("limits", "connections", 10_000),
        ("limits", "arriving_bytes", 64 << 20),
    ] {
        let setting = format!("[{section}]\n{key} = {value}");
        let text = warning(&config(256, &setting)).expect(key);
        assert!(
            text.contains("it has 256 MiB") && text.ends_with(&format!("lower {section}.{key}")),
            "{text}"
        );
        assert_eq!(warning(&config(4 << 10, &setting)), None);
    }
    let generous = config(256, "[limits]\nwatches = 30_000");
    assert_eq!(
        (generous.limits.watches, table(&generous).clients),
        (30_000, 30_000 * WATCH_STREAM_BYTES)
    );
    assert!(warning(&config(32, "")).unwrap().ends_with("at least 256 MiB"));
}

#[test]
fn the_history_borrows_no_memory_that_other_nodes_on_the_machine_count_on() {
    let may_borrow = |hosts: [&str; 2], more: &str| {
        let node = |(id, host)| {
            format!(
                "[[node]]\nid = {id}\nclient = '{host}:710{id}'\npeer = '{host}:720{id}'\n\
                 data_dir = 'n{id}'\n"
            )
        };
        let nodes: String = (1..).zip(hosts).map(node).collect();
        let text = format!("[cluster]\nname = 'test'\nopen = true\n{more}\n{nodes}");
        let parsed =
            Config::parse("config.toml", &text, Path::new(""), &Default::default(), &[], None);
        may_borrow(&parsed.unwrap_or_else(|errors| panic!("{errors}")).0)
    };
    assert!(may_borrow(["192.0.2.1", "192.0.2.2"], ""));
    assert!(!may_borrow(["192.0.2.1"; 2], "") && !may_borrow(["127.0.0.1", "localhost"], ""));
    assert!(may_borrow(["127.0.0.1"; 2], "[runtime]\nmemory_bytes = 1_073_741_824"));
    assert_eq!(room(&config(1 << 10, "")).capacity.history_memory_bytes / MIB, 108);
}
