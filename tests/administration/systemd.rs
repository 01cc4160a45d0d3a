//! A node as a service: systemd's protocol, reloads, and what a booting machine does not have yet.

use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Instant;

use quorate_harness::freeze::Freezer;
use quorate_harness::{Cluster, Running, Setup, TIMEOUT, run, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use crate::quorate;

fn wait_for_line(cluster: &Cluster, text: &str) {
    wait_until(text, || cluster.last_lines(1, usize::MAX).contains(text));
}

fn start(cluster: &Cluster, command: &mut Command) -> Running {
    Running::start(command.stderr(File::create(cluster.log_of(1)).unwrap()))
}

/// Starts node 1, and returns the socket on which systemd would listen.
fn start_supervised(cluster: &Cluster) -> (Running, UnixDatagram) {
    let path = cluster.dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", "export WATCHDOG_PID=$$; exec \"$0\" node --id 1"]).arg(quorate());
    shell.current_dir(cluster.dir.path()).env("NOTIFY_SOCKET", path).env("WATCHDOG_USEC", "800000");
    (start(cluster, &mut shell), socket)
}

/// Returns the notifications up to the first that contains `text`.
fn receive_until(socket: &UnixDatagram, text: &str) -> String {
    let deadline = Instant::now() + TIMEOUT;
    let mut received = String::new();
    while !received.contains(text) {
        assert!(Instant::now() < deadline, "no {text} in {received}");
        let mut message = [0; 1024];
        let length = socket.recv(&mut message).unwrap();
        received.push_str(&String::from_utf8_lossy(&message[..length]));
    }
    received
}

#[test]
fn the_first_of_three_nodes_finishes_its_start_and_feeds_the_watchdog_without_a_leader() {
    let mut cluster = Setup::new(quorate(), 3).prepare();
    let (mut node, socket) = start_supervised(&cluster);
    let starting = receive_until(&socket, "READY=1");
    assert!(
        starting.contains("STATUS=not ready: first start: waiting for nodes 2, 3"),
        "{starting}"
    );
    assert!(starting.contains("EXTEND_TIMEOUT_USEC="), "{starting}");
    for _ in 0..3 {
        receive_until(&socket, "WATCHDOG=1");
    }
    cluster.start_node(2);
    cluster.start_node(3);
    receive_until(&socket, "STATUS=ready");
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    receive_until(&socket, "STOPPING=1");
    assert_eq!(node.wait().unwrap().code(), Some(0));
}

#[test]
#[ignore = "needs root, for ptrace"]
fn the_watchdog_is_not_fed_while_a_thread_is_stuck() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let (node, socket) = start_supervised(&cluster);
    receive_until(&socket, "WATCHDOG=1");
    let frozen = Freezer::compile().freeze(Pid::from_child(&node), "state");
    receive_until(&socket, "STATUS=not ready: the node has a stuck thread (state)");
    std::thread::sleep(std::time::Duration::from_secs(1));
    drop(frozen);
    assert!(!receive_until(&socket, "STATUS=ready").contains("WATCHDOG"));
    receive_until(&socket, "WATCHDOG=1");
}

#[test]
#[cfg(target_os = "linux")]
fn a_socket_in_the_abstract_namespace_is_notified() {
    use std::os::linux::net::SocketAddrExt;

    let cluster = Setup::new(quorate(), 1).prepare();
    let name = cluster.dir.path().to_str().unwrap();
    let address = std::os::unix::net::SocketAddr::from_abstract_name(name).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut command = cluster.command(&["node", "--id", "1"]);
    let _node = start(&cluster, command.env("NOTIFY_SOCKET", format!("@{name}")));
    receive_until(&socket, "READY=1");
}

#[tokio::test]
async fn sighup_changes_the_log_level_and_a_broken_file_ends_nothing() {
    let mut cluster = Cluster::start(quorate(), 1, "[log]\nlevel = 'warn'\n");
    cluster.leader().await;
    cluster.edit_config("'warn'", "'info'");
    cluster.signal(1, Signal::HUP);
    wait_for_line(&cluster, "reload: the log level is info");
    cluster.edit_config("'info'", "'loud'");
    cluster.signal(1, Signal::USR1);
    wait_for_line(&cluster, "reload: the log level is unchanged");
    cluster.client().await.put("a", "1").await.unwrap();
    assert_eq!(cluster.stop(1), Some(0));
    wait_for_line(&cluster, "node: stopped");
}

#[test]
fn sighup_keeps_the_old_certificate_if_the_new_one_is_unusable() {
    let mut cluster = Setup::new(quorate(), 1).more("[tls]\nmode = 'require'\n").prepare();
    cluster.quorate(&["certs", "init"]).success();
    cluster.quorate(&["certs", "node", "1"]).success();
    cluster.start_node(1);
    wait_for_line(&cluster, "serves clients");
    fs::write(cluster.dir.path().join("certs/node-1/client.pem"), "").unwrap();
    cluster.signal(1, Signal::HUP);
    wait_for_line(&cluster, "reload: the old client certificate stays in use");
    cluster.quorate(&["--timeout-ms", "20000", "put", "a", "1"]).success();
    cluster.quorate(&["certs", "node", "1", "--renew"]).success();
    cluster.signal(1, Signal::HUP);
    wait_for_line(&cluster, "reload: the client certificate is up to date");
}

#[tokio::test]
async fn a_node_waits_for_a_linked_disk_and_survives_sighup_meanwhile() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "kept").await.unwrap();
    cluster.stop(1);
    let folder = cluster.dir.path();
    fs::rename(folder.join("n1"), folder.join("away")).unwrap();
    std::os::unix::fs::symlink("disk", folder.join("n1")).unwrap();
    let node = start(&cluster, &mut cluster.command(&["node", "--id", "1"]));
    wait_for_line(&cluster, "links to the missing disk; waiting for up to 60 s");
    kill_process(Pid::from_child(&node), Signal::HUP).unwrap();
    fs::rename(folder.join("away"), folder.join("disk")).unwrap();
    cluster.leader().await;
    assert_eq!(cluster.quorate(&["get", "a"]).success().trim(), "kept");
}

/// Runs a script in the cluster's folder, with its own mounts and without a network.
fn isolated(cluster: &Cluster, script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "sh", "-ec", script]).arg(quorate());
    command.current_dir(cluster.dir.path());
    command
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_node_waits_for_its_name_its_address_and_its_mount() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let setup = "ip link set lo up; mkdir -p n1; : >hosts; echo \"none $PWD/n1 tmpfs\" >fstab
                 mount --bind hosts /etc/hosts; mount --bind fstab /etc/fstab";
    let works = isolated(&cluster, setup).status().is_ok_and(|status| status.success());
    assert!(works, "this test needs root and iproute2");
    cluster.edit_config("127.0.0.1", "db1.test");
    cluster.edit_config("[cluster]\n", "[cluster]\nopen = true\n");
    let script = format!("{setup}; exec \"$0\" node --id 1 --set storage.allow_tmpfs=true");
    let node = start(&cluster, &mut isolated(&cluster, &script));
    let inside = |script: &str| {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--wd", "--target", &node.id().to_string()]);
        run(command.args(["sh", "-ec", script]).arg(quorate())).success();
    };
    wait_for_line(&cluster, "failed to lookup address");
    inside("echo 192.0.2.1 db1.test >>hosts");
    wait_for_line(&cluster, "this machine does not have that address");
    inside("ip address add 192.0.2.1/32 dev lo");
    wait_for_line(&cluster, "is in /etc/fstab, but is not mounted");
    inside("mount -t tmpfs none n1; \"$0\" --timeout-ms 20000 put a 1");
    let below_the_mount = fs::read_dir(cluster.dir.path().join("n1")).unwrap();
    assert_eq!(below_the_mount.count(), 0);
}
