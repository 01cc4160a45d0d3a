//! A node does not take over anything that belongs to its process, and leaves nothing behind.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use peak_alloc::PeakAlloc;
use pollster::block_on;
use quorate_harness::{Finished, run, wait_for, wait_until};
use quorate_node::{Config, Node};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::{TIMEOUT, start_all, use_a_node};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const IS_OWN_PROCESS: &str = "QUORATE_TEST_OWN_PROCESS";

/// The command that runs the current test in a child process. Returns `None` inside that child.
pub(crate) fn own_process() -> Option<Command> {
    if std::env::var_os(IS_OWN_PROCESS).is_some() {
        return None;
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([
        std::thread::current().name().unwrap(),
        "--exact",
        "--include-ignored",
        "--nocapture",
    ]);
    command.env(IS_OWN_PROCESS, "1");
    // sled panics when it closes on a failed disk. On a busy machine, printing that backtrace can
    // take longer than `Node::ended` waits for the files to close.
    command.env("RUST_BACKTRACE", "0");
    Some(command)
}

pub(crate) fn passes(command: Command) -> Finished {
    let finished = run(command);
    assert!(finished.out.contains("ok. 1 passed"), "{}", finished.text());
    finished
}

/// The names of this process's threads without sled's pool, and its number of descriptors.
pub(crate) fn held() -> (Vec<String>, usize) {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    let mut names: Vec<String> = names.filter(|name| !name.starts_with("sled-io")).collect();
    names.sort();
    (names, std::fs::read_dir("/proc/self/fd").unwrap().count())
}

/// Waits until this process holds no more than `before`. Tasks of clients may still have to end.
pub(crate) async fn wait_for_at_most(before: &(Vec<String>, usize)) {
    let is_back = async || (held().0.len() <= before.0.len() && held().1 <= before.1).then_some(());
    wait_for("end of the last threads", TIMEOUT, is_back).await;
}

fn heap_mib() -> usize {
    ALLOCATOR.current_usage() >> 20
}

/// Alternates between new nodes and restarts, and between stopping a node and dropping it.
fn start_and_stop(count: i64) {
    let kept = Config::temporary().unwrap();
    for number in 0..count {
        let (config, expected) = match number % 2 {
            0 => (kept.clone(), number / 2 + 1),
            _ => (Config::temporary().unwrap(), 1),
        };
        let node = block_on(Node::start(config)).unwrap();
        let client = block_on(node.client()).unwrap();
        assert_eq!(block_on(client.store().increment("count", 1)).unwrap(), expected);
        if number % 4 < 2 {
            block_on(client.close()).unwrap();
            block_on(node.stop());
        }
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_thousand_starts_and_stops_leave_no_thread_descriptor_or_file() {
    if let Some(mut command) = own_process() {
        let temporary = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap();
        command.env("TMPDIR", temporary.path());
        print!("{}", passes(command).out);
        return assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
    }
    start_and_stop(2);
    let before = held();
    let in_parallel = |count| {
        let lanes = [(); 4].map(|()| std::thread::spawn(move || start_and_stop(count)));
        lanes.into_iter().for_each(|lane| lane.join().unwrap());
    };
    in_parallel(50);
    let memory = heap_mib();
    in_parallel(200);
    block_on(start_all(&Config::temporary_cluster(3).unwrap()));
    println!("{before:?}, then {:?}; {memory} MiB, then {}", held(), heap_mib());
    wait_until("end of the last threads", || {
        held().0.len() <= before.0.len() && held().1 <= before.1
    });
    // Each of the 800 nodes had a buffer of 8 MiB in sled alone.
    assert!(heap_mib() < memory + 400);
}

/// The masks of the signals that this process ignores and catches.
fn signals() -> Vec<u64> {
    // glibc installs handlers for its own signals 32 and 33 with the first thread (nptl(7)).
    const STANDARD: u64 = (1 << 31) - 1;
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let mask = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
    let masks = ["SigIgn:", "SigCgt:"].map(|name| u64::from_str_radix(mask(name), 16).unwrap());
    masks.map(|mask| mask & STANDARD).to_vec()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_node_leaves_signals_logger_hook_limits_and_output_alone() {
    static HOOK_WAS_CALLED: AtomicBool = AtomicBool::new(false);
    if let Some(mut command) = own_process() {
        command.env("QUORATE__LIMITS__KEY_BYTES", "1");
        let finished = passes(command);
        assert!(finished.out.contains("<\n>") && finished.err.is_empty(), "{}", finished.text());
        return;
    }
    let limit = Rlimit { current: Some(512), ..getrlimit(Resource::Nofile) };
    setrlimit(Resource::Nofile, limit).unwrap();
    let before = signals();
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| HOOK_WAS_CALLED.store(true, Ordering::SeqCst)));
    println!("<");
    block_on(use_a_node());
    let node = block_on(Node::start(Config::temporary().unwrap())).unwrap();
    std::thread::spawn(|| panic!("in the program")).join().unwrap_err();
    block_on(node.ready()).unwrap();
    println!(">");
    std::panic::set_hook(default_hook);
    assert!(HOOK_WAS_CALLED.load(Ordering::SeqCst));
    assert_eq!(signals(), before);
    assert_eq!(getrlimit(Resource::Nofile), limit);
    assert_eq!(log::max_level(), log::LevelFilter::Off);
    env_logger::try_init().unwrap();
}
