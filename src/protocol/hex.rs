//! Bytes as hexadecimal text.

/// Two lowercase digits for each byte.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}
