//! Runs the Rust driver as a child process, so that it has its own environment and log, and can be
//! paused like the other drivers.

use std::process::Command;
use std::sync::LazyLock;

use quorate_sync::Published;
use serde_json::{Value, json};

use super::rust::Rust;

/// The variable that makes this test program act as a driver.
const ROLE: &str = "QUORATE_RUST_DRIVER";

/// The client's log lines that no step has taken yet.
pub(crate) static LOG: LazyLock<Published<Vec<String>>> = LazyLock::new(Published::default);

struct Recorder;

impl log::Log for Recorder {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        LOG.update(|lines| lines.push(record.args().to_string()));
    }

    fn flush(&self) {}
}

pub(crate) fn command() -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([
        "--ignored",
        "--quiet",
        "--nocapture",
        "--exact",
        "clients::rust_process::child_that_serves",
    ]);
    command.env(ROLE, "1");
    command
}

#[test]
#[ignore = "the child process of another test"]
fn child_that_serves() {
    std::env::var_os(ROLE).expect("only another test starts this one");
    // A panic in one of the client's tasks would otherwise pass for a lost lease.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(101);
    }));
    log::set_logger(&Recorder).unwrap();
    log::set_max_level(log::LevelFilter::Info);
    let driver = Rust::new(std::env::args().next_back().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    for line in std::io::stdin().lines() {
        let step: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let driver = driver.clone();
        let handle = handle.clone();
        std::thread::spawn(move || {
            let reply = match handle.block_on(driver.run(&step["do"])) {
                Ok(value) => json!({"tag": step["tag"], "ok": value}),
                Err(how) => json!({"tag": step["tag"], "fails": how}),
            };
            println!("{reply}");
        });
    }
}
