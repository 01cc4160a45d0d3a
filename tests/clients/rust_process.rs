//! Runs the Rust driver as a child process, so that it has its own environment and log, and can be
//! paused like the other drivers.

use std::process::Command;
use std::sync::LazyLock;

use actix_web::{App, HttpServer};
use quorate_sync::Published;
use serde_json::{Value, json};
use tokio::runtime::Builder;

use super::rust::Rust;

/// The variable that makes this test program act as a driver. Its value names the runtime.
const ROLE: &str = "QUORATE_RUST_DRIVER";

/// The client's log lines that no step has taken yet.
pub(crate) static LOG: LazyLock<Published<Vec<String>>> = LazyLock::new(Published::default);

/// Likewise, its warnings.
pub(crate) static WARNINGS: LazyLock<Published<Vec<String>>> = LazyLock::new(Published::default);

struct Recorder;

impl log::Log for Recorder {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        LOG.update(|lines| lines.push(record.args().to_string()));
        if record.level() <= log::Level::Warn {
            WARNINGS.update(|lines| lines.push(record.args().to_string()));
        }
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
    command.env(ROLE, "current-thread");
    command
}

#[test]
#[ignore = "the child process of another test"]
fn child_that_serves() {
    let runtime = std::env::var(ROLE).expect("only another test starts this one");
    // A panic in one of the client's tasks would otherwise pass for a lost lease.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(101);
    }));
    log::set_logger(&Recorder).unwrap();
    log::set_max_level(log::LevelFilter::Info);
    let driver = Rust::new(std::env::args().next_back().unwrap());
    let steps = std::io::stdin().lines().map(|line| serde_json::from_str(&line.unwrap()).unwrap());
    match runtime.as_str() {
        "current-thread" => run_on(Builder::new_current_thread(), &driver, steps),
        "multi-thread" => run_on(Builder::new_multi_thread(), &driver, steps),
        "actix-web" => run_on_web_workers(&driver, steps),
        other => panic!("{other} is not a runtime"),
    }
}

async fn answer(driver: Rust, step: Value) {
    let reply = match driver.run(&step["do"]).await {
        Ok(value) => json!({"tag": step["tag"], "ok": value}),
        Err(how) => json!({"tag": step["tag"], "fails": how}),
    };
    println!("{reply}");
}

fn run_on(mut builder: Builder, driver: &Rust, steps: impl Iterator<Item = Value>) {
    let runtime = builder.enable_all().build().unwrap();
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    for step in steps {
        let driver = driver.clone();
        let handle = handle.clone();
        std::thread::spawn(move || handle.block_on(answer(driver, step)));
    }
}

/// The workers of a web server take turns, so most calls come from another runtime than the client's.
fn run_on_web_workers(driver: &Rust, steps: impl Iterator<Item = Value>) {
    const WORKERS: usize = 3;
    let (report, inboxes) = std::sync::mpsc::channel();
    let driver = driver.clone();
    let start_worker = move || {
        let (inbox, mut steps) = tokio::sync::mpsc::unbounded_channel();
        report.send(inbox).unwrap();
        let driver = driver.clone();
        actix_rt::spawn(async move {
            while let Some(step) = steps.recv().await {
                actix_rt::spawn(answer(driver.clone(), step));
            }
        });
        App::new()
    };
    std::thread::spawn(move || {
        let server = HttpServer::new(start_worker).workers(WORKERS).disable_signals();
        actix_rt::System::new().block_on(async { server.bind("127.0.0.1:0")?.run().await })
    });
    let inboxes: Vec<_> = inboxes.iter().take(WORKERS).collect();
    for (step, inbox) in steps.zip(inboxes.iter().cycle()) {
        inbox.send(step).unwrap();
    }
}
