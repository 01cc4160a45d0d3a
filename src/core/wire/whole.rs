//! Reads the one value that some bytes hold, with serde. Every reader of the core goes through here:
//! rmp-serde is compiled anew for each kind of source that it reads from.

use std::io;

use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::Deserialize;

/// The value that fills the bytes, nested so deep at most. It is read from where it lies: a reader would
/// copy it once more.
///
/// # Errors
/// What is wrong with them, for a person. What is left over is called "bytes behind" the `thing`.
pub(crate) fn whole<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    depth: usize,
    thing: &str,
) -> Result<T, String> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth);
    let value = T::deserialize(&mut reader).map_err(|error| error.to_string())?;
    // Nothing more can be read then, not even a first byte. What has a first byte is no unit, and
    // nothing within it is looked at.
    match <()>::deserialize(&mut reader) {
        Err(InvalidMarkerRead(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(value),
        Ok(()) | Err(_) => Err(format!("extra bytes after {thing}")),
    }
}
