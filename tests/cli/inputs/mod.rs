//! Untidy files, variables and arguments. Each gives the right result or a message that names the
//! cause, and no message repeats a secret.

use std::process::{Command, Output};

use quorate_harness::Cluster;
use tempfile::TempDir;

use crate::quorate;

mod causes;
mod certificates;
mod commands;
mod etcd;
mod hints;
mod proxies;
mod queues;
mod secrets;

/// A running node without TLS, and a folder to run commands in.
struct Shell {
    cluster: Cluster,
    folder: TempDir,
}

impl Shell {
    fn new() -> Self {
        Self::with("")
    }

    fn with(settings: &str) -> Self {
        let cluster = Cluster::start(quorate(), 1, settings);
        let shell = Self { cluster, folder: tempfile::tempdir().unwrap() };
        std::fs::copy(&shell.cluster.config, shell.folder.path().join("config.toml")).unwrap();
        shell.ok("quorate --timeout-ms 60000 ls");
        shell
    }

    fn run(&self, script: &str) -> Output {
        let programs = quorate().parent().unwrap().display();
        let mut shell = Command::new("sh");
        shell.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
        shell.env("NODE", self.cluster.endpoint(1)).current_dir(self.folder.path());
        shell.args(["-ec", script]).output().unwrap()
    }

    /// Runs a script that must succeed, and returns its output.
    fn ok(&self, script: &str) -> String {
        let output = self.run(script);
        assert!(output.status.success(), "{script}: {}", printed(&output));
        printed(&output)
    }

    /// Runs a script that must fail and mention `cause`, and returns its output.
    fn refused(&self, script: &str, cause: &str) -> String {
        let output = self.run(script);
        let said = printed(&output);
        assert!(!output.status.success() && said.contains(cause), "{script}: {said}");
        said
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.folder.path().join(name), bytes).unwrap();
    }
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}
