//! Decodes exactly one value with serde. The core's decoders share this function, because rmp-serde
//! is compiled again for each type of input source.

use std::io;

use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::Deserialize;

/// Decodes a value that fills `bytes` and is nested at most `depth` levels. It reads the slice
/// directly, because an `io::Read` would add a copy.
///
/// # Errors
/// If the value is invalid or followed by more bytes. `thing` names the value in that message.
pub fn whole<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    depth: usize,
    thing: &str,
) -> Result<T, String> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth);
    let value = T::deserialize(&mut reader).map_err(|error| error.to_string())?;
    // The input must end here. Decoding `()` checks that cheaply: it reports the end of the input,
    // and never descends into a trailing value.
    match <()>::deserialize(&mut reader) {
        Err(InvalidMarkerRead(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(value),
        Ok(()) | Err(_) => Err(format!("extra bytes after {thing}")),
    }
}
