//! Finds the end of a chunked body.
//!
//! In every body that the web server accepts, a line ends one byte after its first CR
//! (`actix-http:src/h1/chunked.rs`, 3.25). Nothing is checked here, because the server reads no
//! further request after a body that it refuses.

/// A place in a chunked body, outside the chunks' data.
#[derive(Clone, Copy)]
pub(super) enum Place {
    /// In a chunk's size, with the value of the digits so far.
    Size(u64),
    /// Between this size and the end of its line.
    Extension(u64),
    /// At the start of a line after the last chunk.
    TrailerStart,
    Trailer,
}

impl Place {
    pub(super) const START: Self = Self::Size(0);

    /// How many bytes to pass on, starting with `byte`, and the place after them. That is `None` at
    /// the body's end.
    pub(super) fn step(self, byte: u8) -> (u64, Option<Self>) {
        match (self, byte) {
            (Self::Size(0) | Self::Extension(0) | Self::Trailer, b'\r') => {
                (2, Some(Self::TrailerStart))
            }
            // The data has a line end before it and one after it.
            (Self::Size(size) | Self::Extension(size), b'\r') => {
                (size.saturating_add(4), Some(Self::START))
            }
            (Self::TrailerStart, b'\r') => (2, None),
            (Self::Size(size), _) => {
                let longer = |digit| size.saturating_mul(16).saturating_add(u64::from(digit));
                let longer = char::from(byte).to_digit(16).map(longer);
                (1, Some(longer.map_or(Self::Extension(size), Self::Size)))
            }
            (Self::Extension(_), _) => (1, Some(self)),
            (Self::TrailerStart | Self::Trailer, _) => (1, Some(Self::Trailer)),
        }
    }
}
