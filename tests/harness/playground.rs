//! Drives `quorate playground` like a user: types commands and reads the output.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::ports::consecutive_ports;
use crate::wait::TIMEOUT;

/// Enough ports to span the first node's client port and the last node's peer port.
const PORTS: u16 = 120;

/// Reserves the ports of a playground and returns the first, for `--port`. On other ports, it could
/// take the port of another test's stopped node, or lose one of its own.
#[must_use]
pub fn first_port() -> u16 {
    consecutive_ports(PORTS).start
}

/// A running playground.
#[derive(Debug)]
pub struct Playground {
    process: Child,
    input: Option<ChildStdin>,
    lines: Receiver<String>,
    /// The address of its web UI.
    pub page: String,
}

impl Playground {
    /// Starts `quorate playground` with these arguments.
    #[must_use]
    pub fn start(program: &Path, words: &[&str]) -> Self {
        let mut command = Command::new(program);
        command
            .args(["playground", "--port", &first_port().to_string()])
            .args(words)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = command.spawn().expect("it can be started");
        let (sender, lines) = channel();
        let out = BufReader::new(process.stdout.take().expect("it is piped"));
        std::thread::spawn(move || {
            // The receiver may have been dropped.
            out.lines().map_while(Result::ok).all(|line| sender.send(line).is_ok())
        });
        let input = process.stdin.take();
        let mut playground = Self { process, input, lines, page: String::new() };
        let line = playground.hear("http://");
        playground.page = line[line.find("http://").unwrap_or(0)..].to_owned();
        playground
    }

    /// Types a line.
    pub fn say(&mut self, line: &str) {
        let input = self.input.as_mut().expect("it listens");
        writeln!(input, "{line}").expect("it listens");
    }

    /// Waits for the next line that contains `words`.
    #[must_use]
    pub fn hear(&mut self, words: &str) -> String {
        let mut heard = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) if line.contains(words) => return line,
                Ok(line) => heard.push(line),
                Err(_) => panic!("\"{words}\" was never said, only: {heard:#?}"),
            }
        }
    }

    /// The playground's process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Quits the playground. Returns its exit code and last line.
    #[must_use]
    pub fn end(mut self) -> (Option<i32>, String) {
        self.say("quit");
        self.wait()
    }

    /// Waits for the script to finish. Returns the exit code and the last line.
    #[must_use]
    pub fn wait(mut self) -> (Option<i32>, String) {
        let last = self.lines.iter().last().unwrap_or_default();
        (self.process.wait().expect("it ends").code(), last)
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        // If the test passed, the process has already exited. Its nodes exit with it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
