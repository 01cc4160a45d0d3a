//! Decodes exactly one MessagePack value with serde.
//!
//! rmp-serde compiles its whole parser again for each type and each list of field names, which would
//! be nearly half of the core's machine code. So it parses for one visitor only (`parser`), which
//! hands each value on to the type that is being decoded (`item`).

mod item;
mod parser;
#[cfg(test)]
mod tests;

use serde::Deserialize;

/// Like [`whole`], for a type that cannot contain itself.
///
/// # Errors
/// If the value is invalid or followed by more bytes.
pub fn from_slice<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    whole(bytes, 64, "the value")
}

/// Decodes a value that fills `bytes` and is nested less than `depth` levels. It reads the slice
/// directly, because an `io::Read` would add a copy.
///
/// # Errors
/// If the value is invalid or followed by more bytes. `thing` names the value in that message.
pub fn whole<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    depth: usize,
    thing: &str,
) -> Result<T, String> {
    let mut value = None;
    parser::parse(bytes, depth, thing, &mut |item| {
        value = Some(T::deserialize(item)?);
        Ok(())
    })?;
    value.ok_or_else(|| format!("{thing} is missing"))
}
