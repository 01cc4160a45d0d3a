//! Turns what clients have sent into text that is safe to show anywhere.

use std::fmt::Write;
use std::net::SocketAddr;

use quorate_core::gateway::Way;
use quorate_net::secrets::redact;

use crate::runtime::logging::is_unprintable;

/// The most bytes kept of a program's name.
const PROGRAM_BYTES: usize = 64;
/// How much of a program's name is searched for secrets. This is more than is kept, so that a
/// secret that crosses the cut is still found.
const SEARCHED_BYTES: usize = 512;

/// Keeps printable text, and writes other bytes as `\xNN`, which `--escaped` reads.
pub(super) fn printable(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    let escape = |out: &mut String, bytes: &[u8]| {
        bytes.iter().for_each(|byte| _ = write!(out, "\\x{byte:02x}"));
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => out.push_str("\\\\"),
                _ if is_unprintable(character) => {
                    escape(&mut out, character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => out.push(character),
            }
        }
        escape(&mut out, chunk.invalid());
    }
    out
}

pub(super) fn program(name: &[u8]) -> String {
    let name = redact(&String::from_utf8_lossy(&name[..name.len().min(SEARCHED_BYTES)]));
    printable(&name.as_bytes()[..name.len().min(PROGRAM_BYTES)])
}

/// Formats a client's address. An IPv4 client of an IPv6 listener is shown with its plain IPv4
/// address.
pub(super) fn address(from: SocketAddr) -> String {
    SocketAddr::new(from.ip().to_canonical(), from.port()).to_string()
}

pub(super) fn protocol(way: Way) -> &'static str {
    match way {
        Way::Native => "native",
        Way::Tunnel => "relayed",
        Way::Http | Way::RelayedHttp => "http",
        Way::EtcdJson => "etcd-json",
        Way::EtcdGrpc => "grpc",
    }
}
