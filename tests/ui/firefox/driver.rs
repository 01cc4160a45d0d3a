//! Drives headless Firefox over WebDriver BiDi, which it speaks without a separate driver.

use std::process::Stdio;
use std::time::{Duration, Instant};

use futures_util::{SinkExt, StreamExt};
use quorate_harness::TIMEOUT;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

/// The browser must contact only the nodes, which need no name to be resolved.
const PREFERENCES: &str = r#"
user_pref("network.dns.disabled", true);
user_pref("network.trr.mode", 5);
user_pref("network.proxy.type", 0);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
user_pref("app.normandy.enabled", false);
user_pref("app.update.disabledForTesting", true);
user_pref("browser.startup.page", 0);
user_pref("browser.region.network.url", "");
user_pref("datareporting.healthreport.uploadEnabled", false);
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("dom.push.connection.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("media.gmp-manager.updateEnabled", false);
user_pref("services.settings.server", "data:,#remote-settings-dummy/v1");
user_pref("toolkit.telemetry.enabled", false);
"#;

/// The codes of WebDriver for keys without a character.
pub(super) const CONTROL: char = '\u{e009}';
pub(super) const ENTER: char = '\u{e007}';

/// A browser with one tab.
pub(super) struct Firefox {
    socket: WebSocketStream<TcpStream>,
    asked: u64,
    tab: Value,
    /// The exceptions that pages have not caught.
    pub(super) complaints: Vec<String>,
    _process: Child,
    _profile: TempDir,
}

/// Starts the process, and returns it with the address of its websocket.
async fn launch(profile: &TempDir) -> (Child, String) {
    std::fs::write(profile.path().join("user.js"), PREFERENCES).unwrap();
    let mut command = Command::new("firefox-esr");
    command.args(["--headless", "--no-remote", "--remote-debugging-port", "0", "--profile"]);
    command.arg(profile.path()).env("HOME", profile.path());
    command.env("MOZ_DISABLE_NONLOCAL_CONNECTIONS", "1").env("MOZ_CRASHREPORTER_DISABLE", "1");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut process = command.spawn().expect("this test needs firefox-esr on the PATH");
    let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
    let address = loop {
        let line = lines.next_line().await.unwrap().expect("the browser has ended");
        if let Some((_, address)) = line.split_once("listening on ws://") {
            break address.trim().to_owned();
        }
    };
    // Drain the output, because a full pipe would block the browser.
    tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
    (process, address)
}

impl Firefox {
    /// Starts a browser that accepts the certificates of any CA.
    pub(super) async fn start() -> Self {
        let profile = TempDir::new().unwrap();
        let (process, address) = launch(&profile).await;
        let tcp = TcpStream::connect(&address).await.unwrap();
        let (socket, _) = client_async(format!("ws://{address}/session"), tcp).await.unwrap();
        let tab = Value::Null;
        let mut firefox = Self {
            socket,
            asked: 0,
            tab,
            complaints: vec![],
            _process: process,
            _profile: profile,
        };
        let wanted = json!({"capabilities": {"alwaysMatch": {"acceptInsecureCerts": true}}});
        firefox.call("session.new", wanted).await;
        firefox.call("session.subscribe", json!({"events": ["log.entryAdded"]})).await;
        let tabs = firefox.call("browsingContext.getTree", json!({})).await;
        firefox.tab = tabs["contexts"][0]["context"].clone();
        firefox
    }

    async fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.asked += 1;
        let message = json!({"id": self.asked, "method": method, "params": parameters});
        self.socket.send(Message::text(message.to_string())).await.unwrap();
        loop {
            // The first call waits for the whole start of the browser.
            let next = tokio::time::timeout(4 * TIMEOUT, self.socket.next()).await;
            let text = next.expect(method).unwrap().unwrap().into_text().unwrap();
            let received: Value = serde_json::from_str(&text).unwrap_or_default();
            if received["id"] == self.asked {
                assert_eq!(received["type"], "success", "{message}: {received}");
                return received["result"].clone();
            }
            let entry = &received["params"];
            if entry["type"] == "javascript" && entry["level"] == "error" {
                self.complaints.push(entry["text"].to_string());
            }
        }
    }

    pub(super) async fn open(&mut self, url: &str) {
        let wanted = json!({"context": self.tab, "url": url, "wait": "complete"});
        self.call("browsingContext.navigate", wanted).await;
    }

    /// The value of an expression, or null if it throws.
    async fn value(&mut self, expression: &str) -> Value {
        let target = json!({"context": self.tab});
        let wanted = json!({"expression": expression, "target": target, "awaitPromise": true});
        self.call("script.evaluate", wanted).await["result"]["value"].clone()
    }

    /// Waits until an expression is true on the page.
    pub(super) async fn until(&mut self, expression: &str) {
        let began = Instant::now();
        while self.value(&format!("Boolean({expression})")).await != true {
            if began.elapsed() > TIMEOUT {
                let text = self.value("document.body.innerText").await;
                panic!("never: {expression}\n{text}\n{:?}", self.complaints);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) async fn until_text(&mut self, text: &str) {
        self.until(&format!("document.body.innerText.includes({})", json!(text))).await;
    }

    /// Presses the visible button, link or heading of a section with this text. It uses a script,
    /// because a live page may move the element away from the pointer.
    pub(super) async fn press(&mut self, label: &str) {
        let all = "[...(document.querySelector('dialog[open]') ?? document)\
                   .querySelectorAll('button, a, summary')]";
        let is_it = format!("it.textContent === {} && it.checkVisibility()", json!(label));
        self.until(&format!("{all}.find((it) => {is_it} && !it.ariaDisabled).click() ?? true"))
            .await;
    }

    /// Types into the focused element. Control stays down until the end of the text.
    pub(super) async fn write(&mut self, text: &str) {
        let event = |kind: &str, key: char| json!({"type": kind, "value": key});
        let mut actions = vec![];
        for key in text.chars() {
            actions.push(event("keyDown", key));
            actions.extend((key != CONTROL).then(|| event("keyUp", key)));
        }
        actions.extend(text.contains(CONTROL).then(|| event("keyUp", CONTROL)));
        let keyboard = json!({"type": "key", "id": "keyboard", "actions": actions});
        self.call("input.performActions", json!({"context": self.tab, "actions": [keyboard]}))
            .await;
    }
}
