//! A command does not choose silently between two clusters.

use std::process::Command;

use quorate_harness::{Cluster, Finished, run, split};
use tempfile::TempDir;

use crate::quorate;

/// Runs a command in a cluster's folder, which has its `config.toml`.
fn beside(cluster: &Cluster, variable: (&str, &str), line: &str) -> Finished {
    let mut command = Command::new(quorate());
    command.env_clear().env(variable.0, variable.1).current_dir(cluster.dir.path());
    run(command.args(["--timeout-ms", "60000"]).args(split(line)))
}

#[tokio::test]
async fn sources_that_name_two_clusters_are_refused_until_a_flag_decides() {
    let [here, other] = [(); 2].map(|()| Cluster::start(quorate(), 1, ""));
    here.leader().await;
    other.leader().await;
    let url = format!("http://{}", other.endpoint(1));
    for (variable, ignored, used) in [
        (("ETCDCTL_ENDPOINTS", url.as_str()), "ETCDCTL_ENDPOINTS", &here),
        (("QUORATE_ENDPOINTS", other.endpoint(1)), "config.toml", &other),
        (("QUORATE_CONFIG", other.config.to_str().unwrap()), "config.toml", &other),
    ] {
        let output = beside(&here, variable, "-q put refused value");
        let cause = format!("{ignored} names other nodes than");
        let is_named = output.err.contains(&cause) && output.err.contains(used.endpoint(1));
        assert!(output.code == Some(2) && is_named, "{variable:?}: {}", output.err);
        assert_eq!(used.quorate(&["get", "refused"]).code, Some(1));
        let flags = [here.endpoint(1), other.endpoint(1)].map(|it| format!("--endpoints {it}"));
        for choice in flags.into_iter().chain([format!("--cluster {}", used.name)]) {
            assert_eq!(beside(&here, variable, &format!("-q put key value {choice}")).err, "");
        }
        // `--config` cannot decide against the variable that overrides its file.
        let configured = beside(&here, variable, "--config config.toml put key value");
        assert_eq!(configured.code == Some(0), variable.0 != "QUORATE_ENDPOINTS", "{variable:?}");
    }
    let alias = format!("http://{}", here.endpoint(1).replace("127.0.0.1", "localhost"));
    for variable in [("ETCDCTL_ENDPOINTS", alias.as_str()), ("QUORATE_ENDPOINTS", here.endpoint(1))]
    {
        assert_eq!(beside(&here, variable, "-q put key value").err, "");
    }
}

#[tokio::test]
async fn a_wildcard_with_the_same_port_does_not_make_two_clusters_one() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let (_, port) = cluster.endpoint(1).rsplit_once(':').unwrap();
    let staging = format!(
        "[cluster]\nname = 'staging'\n[[node]]\nid = 1\ndata_dir = 'n1'\ninsecure_listen = true\n\
         peer = '127.0.0.1:1'\nclient = '0.0.0.0:{port}'\nclient_advertise = '127.0.0.1:2'\n"
    );
    std::fs::write(cluster.dir.path().join("staging.toml"), staging).unwrap();
    let variable = ("QUORATE_ENDPOINTS", cluster.endpoint(1));
    let output = beside(&cluster, variable, "--config staging.toml put key value");
    assert!(output.code == Some(2) && output.err.contains("names other nodes"), "{}", output.err);
}

#[tokio::test]
async fn a_load_balancer_in_front_of_the_configured_nodes_is_no_other_cluster() {
    let cluster = quorate_harness::Setup::new(quorate(), 1).proxies(1).start();
    cluster.leader().await;
    // The file names only the proxy, which the node advertises.
    let (_, own) = cluster.addresses_of(1);
    cluster.edit_config(&own, "127.0.0.1:1");
    quorate_harness::wait_until("a command that is not refused", || {
        let output = beside(&cluster, ("QUORATE_ENDPOINTS", &own), "-q put key value");
        output.code == Some(0) && output.err.is_empty()
    });
}

#[test]
#[ignore = "needs root and iproute2"]
fn no_member_is_removed_from_a_cluster_that_was_only_found_at_the_default_ports() {
    let script = r#"ip link set lo up
        mkdir node; cd node
        printf '[cluster]\nname = "prod"\n[[node]]\nid = 1\ndata_dir = "data"\n' > config.toml
        printf 'client = "127.0.0.1:7101"\npeer = "127.0.0.1:7201"\n' >> config.toml
        "$0" node --id 1 >&2 &
        until "$0" member add 2 --peer 127.0.0.1:7202 --client 127.0.0.1:7102 >&2; do sleep 0.2; done
        cd ..
        for change in remove replace; do
            "$0" --timeout-ms 60000 member $change 2 --yes 2>&1 || echo "exit $?"
        done
        "$0" --timeout-ms 60000 --cluster prod member remove 2 --yes >&2"#;
    let folder = TempDir::new().unwrap();
    let mut shell = Command::new("timeout");
    shell.args(["--signal=KILL", "200", "unshare", "--net", "--pid", "--fork", "--kill-child"]);
    shell.args(["sh", "-ec", script]).arg(quorate()).current_dir(&folder);
    shell.env("QUORATE__STORAGE__MIN_FREE_BYTES", "0").env_remove("QUORATE_ENDPOINTS");
    let printed = run(shell).success();
    let counts = ["add --cluster prod", "exit 2"].map(|text| printed.matches(text).count());
    assert_eq!(counts, [2, 2], "{printed}");
}
