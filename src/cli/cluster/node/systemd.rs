//! Reports a node's state to systemd, and feeds its watchdog (sd_notify(3)).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_server::run::{Alive, Probe};
use sd_notify::NotifyState;

/// How long a start waits for a leader. The first machine of a cluster cannot have one, and its
/// `systemctl start` must return so that the others can be started.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// How long a start waits for the node to catch up with its leader.
const CATCH_UP_WAIT: Duration = Duration::from_secs(60);
const STARTING_INTERVAL: Duration = Duration::from_millis(50);
const RUNNING_INTERVAL: Duration = Duration::from_secs(1);
/// How much longer a start may take after each request for more time, in microseconds.
const EXTENSION_US: u32 = 30_000_000;

/// Whether systemd has been told that the start is over.
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// Whether this process belongs to a unit with `Type=notify`.
pub(super) fn supervises() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some_and(|socket| !socket.is_empty())
}

/// Asks for more time until the node is ready or stops. A start may wait for other members, convert
/// etcd's database or load a large store. Most units allow it 90 s, and would then begin it again.
pub(super) fn extend_start() {
    if supervises() {
        std::thread::spawn(|| {
            while !HAS_STARTED.load(Ordering::Relaxed) {
                notify(NotifyState::ExtendTimeoutUsec(EXTENSION_US));
                std::thread::sleep(RUNNING_INTERVAL);
            }
        });
    }
}

/// Sets the line that `systemctl status` shows.
pub(crate) fn status(text: &str) {
    notify(NotifyState::Status(&text.replace('\n', " ")));
}

/// Reports on the node until `stop` completes.
pub(super) async fn report_until(probe: &Probe, stop: impl Future<Output = ()>) {
    tokio::select! {
        () = stop => {}
        () = report(probe), if supervises() => {}
    }
    HAS_STARTED.store(true, Ordering::Relaxed);
    notify(NotifyState::Stopping);
    status("");
}

async fn report(probe: &Probe) {
    let watchdog = sd_notify::watchdog_enabled();
    let interval = watchdog.map_or(RUNNING_INTERVAL, |limit| RUNNING_INTERVAL.min(limit / 4));
    let began = Instant::now();
    let mut started = false;
    let mut shown = String::new();
    loop {
        tokio::time::sleep(if started { interval } else { STARTING_INTERVAL }).await;
        let Some(alive) = probe.check() else { continue };
        let text = describe(&alive);
        if text != shown {
            status(&text);
            shown = text;
        }
        let wait = if alive.has_leader { CATCH_UP_WAIT } else { LEADER_WAIT };
        if !started && (alive.not_ready.is_none() || began.elapsed() >= wait) {
            HAS_STARTED.store(true, Ordering::Relaxed);
            notify(NotifyState::Ready);
            started = true;
        }
        // The watchdog's own limit is the time that a stuck thread has to recover.
        if started && watchdog.is_some() && !alive.is_stuck {
            notify(NotifyState::Watchdog);
        }
    }
}

fn describe(alive: &Alive) -> String {
    match &alive.not_ready {
        Some(why) => format!("not ready: {why}"),
        None if alive.leads => "ready: leader".to_owned(),
        None => "ready: follower".to_owned(),
    }
}

fn notify(state: NotifyState<'_>) {
    // Warn only if `Ready` cannot be sent. The other messages repeat, and would fill the log.
    let is_ready = matches!(state, NotifyState::Ready);
    let level = if is_ready { log::Level::Warn } else { log::Level::Debug };
    if let Err(error) = send(state) {
        log::log!(level, "node: cannot notify systemd at NOTIFY_SOCKET: {error}");
    }
}

/// A socket whose name begins with `@` is in Linux's abstract namespace, which sd-notify 0.5 lacks.
fn send(state: NotifyState<'_>) -> std::io::Result<()> {
    #[cfg(target_os = "linux")]
    if let Some(name) = std::env::var("NOTIFY_SOCKET").unwrap_or_default().strip_prefix('@') {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixDatagram};
        let address = SocketAddr::from_abstract_name(name)?;
        let line = format!("{state}\n");
        return UnixDatagram::unbound()?.send_to_addr(line.as_bytes(), &address).map(drop);
    }
    sd_notify::notify(&[state])
}
