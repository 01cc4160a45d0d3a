//! Waits for what a booting machine may not have yet: the node's addresses, names and disk.

use std::io::ErrorKind;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::Access;

use super::systemd;
use crate::cli::shared::output::{Failed, exit};
use crate::config::Node;
use crate::store::data_dir::DataDir;

const WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

/// Returns once nothing is missing. It writes nothing, and leaves errors that waiting cannot cure
/// to the code that opens the sockets and files.
pub(in crate::cli::cluster) fn wait(node: &Node) -> Result<(), Failed> {
    retry(WAIT, || {
        check_address("node.client", &node.client)?;
        check_address("node.peer", &node.peer)?;
        check_disk(&node.data_dir)
    })
}

fn retry(wait: Duration, check: impl Fn() -> Result<(), Failed>) -> Result<(), Failed> {
    let deadline = Instant::now() + wait;
    let seconds = wait.as_secs();
    let mut logged = String::new();
    while let Err(failed) = check() {
        if Instant::now() >= deadline {
            return Err(Failed {
                message: format!("{failed}; gave up after {seconds} s"),
                ..failed
            });
        }
        if failed.message != logged {
            log::warn!("node: {failed}; waiting for up to {seconds} s");
            systemd::status(&format!("waiting: {failed}"));
            logged = failed.message;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

fn check_address(key: &str, address: &str) -> Result<(), Failed> {
    let why = match address.to_socket_addrs().map(|mut found| found.all(is_unassigned)) {
        Ok(true) => "this machine does not have that address".to_owned(),
        Err(error) if error.kind() != ErrorKind::InvalidInput => error.to_string(),
        _ => return Ok(()),
    };
    // systemd does not restart the unit after a configuration error, so use another exit code: the
    // network may still come up.
    let code = if systemd::supervises() { exit::UNREACHABLE } else { exit::CONFIG };
    Err(Failed::new(code, "address", format!("cannot listen on {address} ({key}): {why}")))
}

fn is_unassigned(mut address: SocketAddr) -> bool {
    address.set_port(0);
    UdpSocket::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

fn check_disk(data_dir: &Path) -> Result<(), Failed> {
    if !DataDir::is_new(data_dir) {
        return Ok(());
    }
    let Some(why) = sign_of_missing_disk(data_dir) else { return Ok(()) };
    let text = format!("disk error: cannot use data directory {}: {why}", data_dir.display());
    Err(Failed::new(exit::DISK, "data_directory", text))
}

/// Looks for signs of an unmounted disk. A missing directory is not one: a first start creates it.
fn sign_of_missing_disk(data_dir: &Path) -> Option<String> {
    // Collecting the components drops a trailing slash. With it, the system would follow a link.
    let path: PathBuf = std::path::absolute(data_dir).ok()?.components().collect();
    let nearest = path.ancestors().find(|part| part.symlink_metadata().is_ok())?;
    let Ok(real) = nearest.canonicalize() else {
        let target = nearest.read_link().ok()?;
        return Some(format!("{} links to the missing {}", nearest.display(), target.display()));
    };
    if let Some(point) = unmounted_above(&real.join(path.strip_prefix(nearest).ok()?)) {
        return Some(format!("{} is in /etc/fstab, but is not mounted", point.display()));
    }
    let is_empty = real.read_dir().ok()?.next().is_none();
    (is_empty && rustix::fs::access(&real, Access::WRITE_OK).is_err()).then(|| {
        format!("{} is empty and not writable: mount its disk, or change its owner", real.display())
    })
}

fn unmounted_above(path: &Path) -> Option<PathBuf> {
    let mounted = mount_points(&std::fs::read_to_string("/proc/self/mounts").ok()?);
    let listed = mount_points(&std::fs::read_to_string("/etc/fstab").ok()?);
    let mut listed = listed.into_iter().map(|point| point.canonicalize().unwrap_or(point));
    listed.find(|point| path.starts_with(point) && !mounted.contains(point))
}

/// The mount points below the root in a table with the format of fstab(5).
fn mount_points(table: &str) -> Vec<PathBuf> {
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = lines.filter_map(|line| line.split_whitespace().nth(1));
    let points = points.filter(|point| point.starts_with('/') && *point != "/");
    points.map(|point| PathBuf::from(point.replace("\\040", " "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_ends_with_the_cause_and_its_exit_code() {
        let missing = || Err(Failed::new(exit::DISK, "disk", "no disk"));
        let failed = retry(Duration::ZERO, missing).unwrap_err();
        assert_eq!(failed.exit, exit::DISK);
        assert_eq!(failed.message, "no disk; gave up after 0 s");
    }

    #[test]
    fn comments_swap_and_the_root_are_not_mount_points() {
        let table = " #a /old ext4\nb / ext4\nc none swap\n\nd\t/my\\040disk/ xfs nofail\n";
        assert_eq!(mount_points(table), [Path::new("/my disk")]);
    }
}
