//! A driver is a child process that runs scenario steps with one client.

use std::cell::Cell;
use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use quorate_harness::TIMEOUT;
use quorate_sync::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tokio::sync::oneshot;

/// The result of a step: a value or an error.
pub(crate) type Came = Result<Value, String>;

type Waiting = Arc<Mutex<HashMap<u64, oneshot::Sender<Came>>>>;

/// A child process that reads steps and writes their results, one JSON line each. It leads a
/// process group, so that signals also reach a forked worker or a browser.
pub(crate) struct Driver {
    child: Child,
    input: ChildStdin,
    waiting: Waiting,
    last: Cell<u64>,
}

impl Driver {
    pub(crate) fn start(mut command: Command, endpoints: &[String]) -> Self {
        command.arg(endpoints.join(",")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.process_group(0).spawn().unwrap();
        let input = child.stdin.take().unwrap();
        let waiting = Waiting::default();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let answers = Arc::clone(&waiting);
        std::thread::spawn(move || {
            // The Rust driver's test harness prints lines of its own.
            for line in lines.map_while(Result::ok).filter(|line| line.starts_with('{')) {
                let told: Value = serde_json::from_str(&line).unwrap();
                let failed = told["fails"].as_str().map(str::to_owned);
                let came = failed.map_or_else(|| Ok(told["ok"].clone()), Err);
                let waits = answers.lock().remove(&told["tag"].as_u64().unwrap());
                // The caller may have stopped waiting.
                drop(waits.map(|waits| waits.send(came)));
            }
            // The process has exited, so fail all pending steps.
            answers.lock().clear();
        });
        Self { child, input, waiting, last: Cell::new(0) }
    }

    pub(crate) async fn does(&self, what: &Value) -> Came {
        let came = tokio::time::timeout(TIMEOUT, self.begin(what)).await;
        came.unwrap_or_else(|_| panic!("{what} does not end")).unwrap()
    }

    pub(crate) async fn pause(&self, time: Duration) {
        self.signal(Signal::STOP).unwrap();
        tokio::time::sleep(time).await;
        self.signal(Signal::CONT).unwrap();
    }

    pub(crate) fn signal(&self, signal: Signal) -> rustix::io::Result<()> {
        kill_process_group(Pid::from_child(&self.child), signal)
    }

    /// Starts a step.
    pub(crate) fn begin(&self, what: &Value) -> oneshot::Receiver<Came> {
        let (sender, came) = oneshot::channel();
        let tag = self.last.get() + 1;
        self.last.set(tag);
        self.waiting.lock().insert(tag, sender);
        writeln!(&self.input, "{}", json!({"tag": tag, "do": what})).unwrap();
        came
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.signal(Signal::KILL).ok();
        self.child.wait().ok();
    }
}
