//! A second form of input, for formats in which lengths enclose other data: the parts of a file,
//! each after a mark. The repair adds the lengths, so damage can make a part longer or shorter.

const MARK: &[u8] = b"\n~~\n";

pub(crate) fn join<T: AsRef<[u8]>>(parts: impl IntoIterator<Item = T>) -> Vec<u8> {
    parts.into_iter().flat_map(|part| [MARK, part.as_ref()].concat()).collect()
}

/// Returns `None` if the input does not have this form.
pub(super) fn split(input: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = input.strip_prefix(MARK)?;
    let mut parts = Vec::new();
    while let Some(end) = rest.windows(MARK.len()).position(|window| window == MARK) {
        parts.push(&rest[..end]);
        rest = &rest[end + MARK.len()..];
    }
    parts.push(rest);
    Some(parts)
}

/// A part after four bytes of length.
pub(super) fn with_length(part: &[u8]) -> Vec<u8> {
    [&part.len().to_le_bytes()[..4], part].concat()
}

/// The little-endian number of `width` bytes at a place.
pub(super) fn number(bytes: &[u8], at: usize, width: usize) -> Option<usize> {
    let digits = bytes.get(at..)?.get(..width)?;
    Some(digits.iter().rev().fold(0, |number, digit| number << 8 | usize::from(*digit)))
}
