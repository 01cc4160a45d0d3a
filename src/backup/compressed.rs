//! Recognizes compressed files, which must be unpacked before they are read.

/// The kind of a ZIP file.
pub const ZIP: &str = "a ZIP archive";

/// Compressed formats: their magic bytes, their name and the command that unpacks them.
const PACKED: [(&[u8], &str, &str); 5] = [
    (b"\x1f\x8b", "gzip", "zcat"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstdcat"),
    (b"\xfd7zXZ", "xz", "xzcat"),
    (b"BZh", "bzip2", "bzcat"),
    (b"PK\x03\x04", ZIP, "unzip -p"),
];

/// The kind of a compressed file, and the command that unpacks it.
#[must_use]
pub fn packer(head: &[u8]) -> Option<(&'static str, &'static str)> {
    let found = PACKED.iter().find(|(magic, ..)| head.starts_with(magic));
    found.map(|(_, kind, command)| (*kind, *command))
}
