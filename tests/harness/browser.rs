//! Drives headless Chromium over the Chrome DevTools Protocol, with a temporary profile.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::{SinkExt, StreamExt};
use rustix::process::geteuid;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::wait::TIMEOUT;

/// The variable that names a folder for screenshots.
const PICTURES: &str = "QUORATE_PICTURES";

/// A script that returns the middle of an element. `aimedAt` holds the element's selector until a
/// click has reached it.
const AIM: &str = r#"(selector) => {
  const it = document.querySelector(selector);
  if (!it) return null;
  window.aimedAt = selector;
  window.judgeClick ??= (event) => {
    if (!window.aimedAt) return;
    if (document.querySelector(aimedAt)?.contains(event.target)) return void (aimedAt = null);
    event.preventDefault();
    event.stopImmediatePropagation();
  };
  addEventListener("click", judgeClick, true);
  it.scrollIntoView({ block: "center" });
  const box = it.getBoundingClientRect();
  return [box.x + box.width / 2, box.y + box.height / 2];
}"#;

/// The viewport size and colour scheme.
#[derive(Clone, Copy, Debug)]
pub struct Look {
    /// The width in pixels.
    pub width: u32,
    /// The height in pixels.
    pub height: u32,
    /// Whether the user prefers a dark colour scheme.
    pub dark: bool,
}

/// A browser with one tab.
#[derive(Debug)]
pub struct Browser {
    socket: WebSocketStream<TcpStream>,
    asked: u64,
    /// The tab that calls go to, or null for the browser itself.
    tab: Value,
    /// Errors and security policy violations that pages have reported.
    pub complaints: Vec<String>,
    _process: Child,
    _profile: TempDir,
}

fn found() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let folders: Vec<PathBuf> = std::env::split_paths(&path).collect();
    let names = ["chromium", "chromium-browser", "google-chrome", "chrome"];
    let all = names.iter().flat_map(|name| folders.iter().map(move |folder| folder.join(name)));
    all.into_iter().find(|file| file.exists())
}

impl Browser {
    /// Starts the browser, which must be installed.
    pub async fn start() -> Self {
        let program = found().expect("this test needs Chromium or Chrome on the PATH");
        let profile = TempDir::new().expect("a temporary folder");
        let mut command = Command::new(&program);
        // The browser should contact only the nodes. By default it sends many requests to Google.
        let quiet = ["background-networking", "component-update", "sync", "gpu", "quic"];
        command.args(quiet.map(|what| format!("--disable-{what}")));
        command.args(["--headless=new", "--no-first-run", "--remote-debugging-port=0"]);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        if geteuid().is_root() {
            // Chromium refuses to start as root without this flag.
            command.arg("--no-sandbox");
        }
        command.arg("about:blank").stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(Stdio::piped()).kill_on_drop(true);
        let started = command.spawn();
        let mut process = started.unwrap_or_else(|error| panic!("{}: {error}", program.display()));
        let mut lines = BufReader::new(process.stderr.take().expect("it is piped")).lines();
        let address = loop {
            let line = lines.next_line().await.expect("lines").expect("the browser has ended");
            if let Some(place) = line.find("ws://") {
                break line[place..].trim().to_owned();
            }
        };
        // Drain the output, because a full pipe would block the browser.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let host = address["ws://".len()..].split('/').next().unwrap_or_default();
        let tcp = TcpStream::connect(host).await.expect("the browser listens");
        let (socket, _) = client_async(&address, tcp).await.expect("the browser's socket");
        let tab = Value::Null;
        let complaints = vec![];
        let mut browser =
            Self { socket, asked: 0, tab, complaints, _process: process, _profile: profile };
        let page = browser.call("Target.createTarget", json!({"url": "about:blank"})).await;
        let wanted = json!({"targetId": page["targetId"], "flatten": true});
        browser.tab = browser.call("Target.attachToTarget", wanted).await["sessionId"].clone();
        for part in ["Runtime", "Log", "Page"] {
            browser.call(&format!("{part}.enable"), json!({})).await;
        }
        browser
    }

    /// Calls a DevTools method.
    pub async fn call(&mut self, method: &str, parameters: Value) -> Value {
        let received = self.exchange(method, parameters).await;
        assert!(received["error"].is_null(), "{method}: {received}");
        received["result"].clone()
    }

    /// Returns the whole reply to a call, which may be an error.
    async fn exchange(&mut self, method: &str, parameters: Value) -> Value {
        self.asked += 1;
        let id = self.asked;
        let mut message = json!({"id": id, "method": method, "params": parameters});
        if !self.tab.is_null() {
            message["sessionId"] = self.tab.clone();
        }
        self.socket.send(Message::text(message.to_string())).await.expect("the browser listens");
        let answered = async {
            loop {
                let message = self.socket.next().await.expect("it answers").expect("it answers");
                let Ok(text) = message.to_text() else { continue };
                let received: Value = serde_json::from_str(text).unwrap_or_default();
                if received["id"] == id {
                    return received;
                }
                if let Some(complaint) = complaint(&received) {
                    self.complaints.push(complaint);
                }
            }
        };
        let received = tokio::time::timeout(TIMEOUT, answered).await;
        received.unwrap_or_else(|_| panic!("{method} has no answer"))
    }

    /// Navigates to a URL.
    pub async fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({"url": url})).await;
        // The call may return while the old page is still being replaced, which fails scripts.
        let began = Instant::now();
        loop {
            let received = self.exchange("Runtime.evaluate", json!({"expression": "0"})).await;
            if received["error"].is_null() {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "{url}: {received}");
        }
    }

    /// Evaluates a JavaScript expression on the page.
    pub async fn value(&mut self, expression: &str) -> Value {
        let wanted = json!({
            "expression": expression, "awaitPromise": true, "returnByValue": true, "userGesture": true,
        });
        let received = self.call("Runtime.evaluate", wanted).await;
        assert!(
            received["exceptionDetails"].is_null(),
            "{expression}: {}",
            received["exceptionDetails"]
        );
        received["result"]["value"].clone()
    }

    /// Waits until an expression is true on the page.
    pub async fn until(&mut self, expression: &str) {
        let began = Instant::now();
        // Elements may be missing while the page loads.
        let asked = format!(
            "(() => {{ try {{ return Boolean({expression}); }} catch {{ return false; }} }})()"
        );
        loop {
            // A navigation fails the call, and the next one goes to the new page.
            let received = self.exchange("Runtime.evaluate", json!({"expression": asked})).await;
            assert!(received["result"]["exceptionDetails"].is_null(), "{expression}: {received}");
            if received["result"]["result"]["value"] == true {
                return;
            }
            if began.elapsed() > TIMEOUT {
                let text = self.value("document.body.innerText").await;
                panic!("never: {expression}\n{text}\n{:?}", self.complaints);
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
    }

    /// Changes the viewport size and colour scheme.
    pub async fn look(&mut self, look: Look) {
        let Look { width, height, dark } = look;
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", size).await;
        let scheme = if dark { "dark" } else { "light" };
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call("Emulation.setEmulatedMedia", features).await;
    }

    /// Clicks the first element that matches a selector.
    ///
    /// The page is live, so the element may move or be replaced after it was measured. A click that
    /// misses is suppressed, and then repeated.
    pub async fn click(&mut self, selector: &str) {
        let began = Instant::now();
        let aim = format!("({AIM})({})", json!(selector));
        loop {
            let place = self.value(&aim).await;
            assert!(place.is_array(), "there is no {selector}");
            self.click_at(&place).await;
            // After a click that leaves the page, this call fails or finds no such variable.
            let asked = json!({"expression": "window.aimedAt"});
            let received = self.exchange("Runtime.evaluate", asked).await;
            if received["result"]["result"]["value"] != selector {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "no click reaches {selector}");
        }
    }

    async fn click_at(&mut self, place: &Value) {
        // The page takes a click for a repeated one, unless the mouse has come from elsewhere.
        for (x, y) in [(&json!(0), &json!(0)), (&place[0], &place[1])] {
            self.call("Input.dispatchMouseEvent", json!({"type": "mouseMoved", "x": x, "y": y}))
                .await;
        }
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({
                "type": kind, "x": place[0], "y": place[1], "button": "left", "clickCount": 1,
            });
            self.call("Input.dispatchMouseEvent", event).await;
        }
    }

    /// Selects a file in a file input, as a user would in the dialog.
    pub async fn choose_file(&mut self, selector: &str, file: &Path) {
        let document = self.call("DOM.getDocument", json!({})).await;
        let wanted = json!({"nodeId": document["root"]["nodeId"], "selector": selector});
        let field = self.call("DOM.querySelector", wanted).await;
        let chosen = json!({"nodeId": field["nodeId"], "files": [file]});
        self.call("DOM.setFileInputFiles", chosen).await;
    }

    /// Presses a key, by its name: `Tab`, `Enter`.
    pub async fn press(&mut self, key: &str) {
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            _ => panic!("no key {key} is known here"),
        };
        for kind in ["keyDown", "keyUp"] {
            let mut event =
                json!({"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code});
            if kind == "keyDown" && !text.is_empty() {
                event["text"] = json!(text);
            }
            self.call("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Types text into the focused element.
    pub async fn write(&mut self, text: &str) {
        self.call("Input.insertText", json!({"text": text})).await;
    }

    /// Saves a screenshot as `NAME.png` if `QUORATE_PICTURES` names a folder.
    pub async fn picture(&mut self, name: &str) {
        let Some(folder) = std::env::var_os(PICTURES) else { return };
        let taken = self.call("Page.captureScreenshot", json!({"format": "png"})).await;
        let file = PathBuf::from(folder).join(format!("{name}.png"));
        let bytes = STANDARD.decode(taken["data"].as_str().unwrap_or_default()).expect("base64");
        std::fs::write(&file, bytes).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}

/// Extracts the error from a DevTools event, if it reports one.
fn complaint(received: &Value) -> Option<String> {
    let parameters = &received["params"];
    match received["method"].as_str()? {
        "Runtime.exceptionThrown" => Some(parameters["exceptionDetails"].to_string()),
        "Log.entryAdded" if parameters["entry"]["level"] == "error" => {
            Some(parameters["entry"].to_string())
        }
        _ => None,
    }
}
