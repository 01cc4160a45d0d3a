//! Scans MessagePack without allocating, to find where a value ends and how deeply it is nested.
//! Lengths are checked against the available input, so a value that claims gigabytes costs nothing.
//!
//! The client protocol uses these readers instead of serde, for two reasons: errors must name the
//! field or limit at fault, and keys and values must stay slices of their message. For any input, a
//! reader returns a value or a [`ScanError`] in linear time.

use std::fmt;

/// Why the input is not a valid MessagePack value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanError {
    /// The bytes end before the value does.
    Truncated,
    /// Arrays and maps are nested more deeply than allowed.
    TooDeep,
    /// The byte 0xc1, which MessagePack never uses.
    Reserved,
}

impl fmt::Display for ScanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ScanError::Truncated => "the MessagePack value is cut short",
            ScanError::TooDeep => "the MessagePack value is nested too deeply",
            ScanError::Reserved => "the byte 0xc1 is not MessagePack",
        })
    }
}

impl std::error::Error for ScanError {}

/// The length in bytes of the first value of `bytes`.
///
/// `max_depth` limits the nesting of arrays and maps, and thus the recursion; 0 allows only
/// scalars.
///
/// # Errors
/// If the value is truncated, nested too deeply, or not valid MessagePack.
pub fn value_len(bytes: &[u8], max_depth: usize) -> Result<usize, ScanError> {
    let mut reader = Reader::new(bytes);
    reader.skip(max_depth)?;
    Ok(bytes.len() - reader.rest().len())
}

/// A complete scalar, or the header of an array or map whose elements follow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Token<'a> {
    /// The nil value.
    Nil,
    /// A boolean.
    Bool(bool),
    /// A non-negative integer, however it was encoded.
    Uint(u64),
    /// An integer below 0.
    Negative(i64),
    /// A float of either width; the protocol has none, so its value is not kept.
    Float,
    /// A string's bytes, not checked to be UTF-8.
    Str(&'a [u8]),
    /// Bytes.
    Bin(&'a [u8]),
    /// An extension's bytes, without its type.
    Ext(&'a [u8]),
    /// An array header, with the number of elements.
    Array(usize),
    /// A map header, with the number of pairs.
    Map(usize),
}

impl<'a> Token<'a> {
    /// The token's type for error messages, such as "an array".
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Token::Nil => "nil",
            Token::Bool(_) => "a boolean",
            Token::Uint(_) => "an unsigned integer",
            Token::Negative(_) => "a negative integer",
            Token::Float => "a float",
            Token::Str(_) => "a string",
            Token::Bin(_) => "bytes",
            Token::Ext(_) => "an extension",
            Token::Array(_) => "an array",
            Token::Map(_) => "a map",
        }
    }

    /// The bytes of a `bin` or a `str`.
    #[must_use]
    pub fn bytes(self) -> Option<&'a [u8]> {
        if let Token::Bin(bytes) | Token::Str(bytes) = self { Some(bytes) } else { None }
    }

    /// The text of a `str` or a `bin`, if it is valid UTF-8.
    #[must_use]
    pub fn text(self) -> Option<&'a str> {
        self.bytes().and_then(|bytes| std::str::from_utf8(bytes).ok())
    }

    /// The integer, if it is not negative.
    #[must_use]
    pub fn uint(self) -> Option<u64> {
        if let Token::Uint(number) = self { Some(number) } else { None }
    }

    /// The integer, if it fits in an `i64`.
    #[must_use]
    pub fn int(self) -> Option<i64> {
        if let Token::Negative(number) = self {
            return Some(number);
        }
        self.uint().and_then(|number| i64::try_from(number).ok())
    }
}

/// The encoding of nil.
const NIL: &[u8] = &[0xc0];

/// The encoded values found for the requested map keys, and the first unexpected key.
pub type Picked<'a, const N: usize> = ([Option<&'a [u8]>; N], Option<&'a [u8]>);

/// Reads values one after another.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// A reader at the beginning of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// The unread input.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The next scalar, or the head of the next array or map.
    ///
    /// # Errors
    /// If the input is truncated or not valid MessagePack.
    #[inline]
    pub fn token(&mut self) -> Result<Token<'a>, ScanError> {
        self.short_text().map_or_else(|| self.any_token(), |text| Ok(Token::Str(text)))
    }

    /// Consumes a string of under 32 bytes, as every name in the protocol is.
    #[inline]
    fn short_text(&mut self) -> Option<&'a [u8]> {
        let (tag @ 0xa0..=0xbf, rest) = self.rest.split_first()? else { return None };
        let (text, rest) = rest.split_at_checked(usize::from(tag & 0x1f))?;
        self.rest = rest;
        Some(text)
    }

    fn any_token(&mut self) -> Result<Token<'a>, ScanError> {
        self.read_token()
    }

    /// Inlined, so that a caller that only skips the token does not build it.
    #[inline(always)]
    fn read_token(&mut self) -> Result<Token<'a>, ScanError> {
        let tag = self.byte()?;
        Ok(match tag {
            0x00..=0x7f => Token::Uint(tag.into()),
            0x80..=0x8f => Token::Map(usize::from(tag & 0x0f)),
            0x90..=0x9f => Token::Array(usize::from(tag & 0x0f)),
            0xa0..=0xbf => Token::Str(self.take(usize::from(tag & 0x1f))?),
            0xc0 => Token::Nil,
            0xc1 => return Err(ScanError::Reserved),
            0xc2 => Token::Bool(false),
            0xc3 => Token::Bool(true),
            0xc4 => Token::Bin(self.sized(1)?),
            0xc5 => Token::Bin(self.sized(2)?),
            0xc6 => Token::Bin(self.sized(4)?),
            0xc7 => Token::Ext(self.extension(1)?),
            0xc8 => Token::Ext(self.extension(2)?),
            0xc9 => Token::Ext(self.extension(4)?),
            0xca => self.take(4).map(|_| Token::Float)?,
            0xcb => self.take(8).map(|_| Token::Float)?,
            0xcc..=0xcf => Token::Uint(self.number(1 << (tag - 0xcc))?),
            0xd0..=0xd3 => self.signed(1 << (tag - 0xd0))?,
            0xd4..=0xd8 => {
                self.byte()?;
                Token::Ext(self.take(1 << (tag - 0xd4))?)
            }
            0xd9 => Token::Str(self.sized(1)?),
            0xda => Token::Str(self.sized(2)?),
            0xdb => Token::Str(self.sized(4)?),
            0xdc => Token::Array(self.length(2)?),
            0xdd => Token::Array(self.length(4)?),
            0xde => Token::Map(self.length(2)?),
            0xdf => Token::Map(self.length(4)?),
            0xe0..=0xff => Token::Negative(i64::from(tag.cast_signed())),
        })
    }

    /// Skips the next value, which may be nested up to `max_depth` levels.
    ///
    /// # Errors
    /// If the value is truncated, nested too deeply, or not valid MessagePack.
    pub fn skip(&mut self, max_depth: usize) -> Result<(), ScanError> {
        self.skip_head()?.map_or(Ok(()), |elements| self.skip_elements(elements, max_depth))
    }

    /// Skips a scalar, or the head of an array or map. Returns how many values belong to that head.
    #[inline(always)]
    fn skip_head(&mut self) -> Result<Option<usize>, ScanError> {
        let token = self.read_token()?;
        let (Token::Array(count) | Token::Map(count)) = token else { return Ok(None) };
        Ok(Some(if matches!(token, Token::Map(_)) { count.saturating_mul(2) } else { count }))
    }

    fn skip_elements(&mut self, elements: usize, max_depth: usize) -> Result<(), ScanError> {
        let depth = max_depth.checked_sub(1).ok_or(ScanError::TooDeep)?;
        // An element takes at least one byte, so an impossible length is caught before the loop.
        if elements > self.rest.len() {
            return Err(ScanError::Truncated);
        }
        for _ in 0..elements {
            if self.short_text().is_none()
                && let Some(inner) = self.skip_head()?
            {
                self.skip_elements(inner, depth)?;
            }
        }
        Ok(())
    }

    /// Consumes the next value and returns its encoded bytes.
    ///
    /// # Errors
    /// See [`Reader::skip`].
    #[inline]
    pub fn raw(&mut self, max_depth: usize) -> Result<&'a [u8], ScanError> {
        self.take(value_len(self.rest, max_depth)?)
    }

    /// Consumes the `pairs` of a map whose header has been read, and returns the encoded values for
    /// `names`. Other keys are ignored. If a key occurs twice, the last one counts.
    ///
    /// # Errors
    /// See [`Reader::skip`].
    pub fn pick<const N: usize>(
        &mut self,
        pairs: usize,
        names: [&str; N],
        max_depth: usize,
    ) -> Result<[Option<&'a [u8]>; N], ScanError> {
        self.pick_with_unexpected(pairs, names, max_depth).map(|(found, _)| found)
    }

    /// Like [`Reader::pick`], but also returns the first unexpected key whose value is not nil.
    ///
    /// # Errors
    /// See [`Reader::skip`].
    pub fn pick_with_unexpected<const N: usize>(
        &mut self,
        pairs: usize,
        names: [&str; N],
        max_depth: usize,
    ) -> Result<Picked<'a, N>, ScanError> {
        let mut found = [None; N];
        let mut other = None;
        for _ in 0..pairs {
            let name = match self.short_text() {
                None => Reader::new(self.raw(max_depth)?).token()?.bytes(),
                short => short,
            };
            let value = self.raw(max_depth)?;
            let slot =
                names.iter().zip(&mut found).find(|(wanted, _)| name == Some(wanted.as_bytes()));
            match slot {
                Some((_, slot)) => *slot = Some(value),
                None if value != NIL => other = other.or(name),
                None => {}
            }
        }
        Ok((found, other))
    }

    fn byte(&mut self) -> Result<u8, ScanError> {
        let (first, rest) = self.rest.split_first().ok_or(ScanError::Truncated)?;
        self.rest = rest;
        Ok(*first)
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], ScanError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(ScanError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    /// A big-endian number of `width` bytes, at most 8.
    fn number(&mut self, width: usize) -> Result<u64, ScanError> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    fn signed(&mut self, width: usize) -> Result<Token<'a>, ScanError> {
        let shift = 64 - 8 * width;
        let number = (self.number(width)? << shift).cast_signed() >> shift;
        Ok(u64::try_from(number).map_or(Token::Negative(number), Token::Uint))
    }

    fn length(&mut self, width: usize) -> Result<usize, ScanError> {
        self.number(width).map(|len| usize::try_from(len).unwrap_or(usize::MAX))
    }

    fn sized(&mut self, width: usize) -> Result<&'a [u8], ScanError> {
        let len = self.length(width)?;
        self.take(len)
    }

    fn extension(&mut self, width: usize) -> Result<&'a [u8], ScanError> {
        let len = self.length(width)?;
        self.byte()?;
        self.take(len)
    }
}
