//! Shows which bit has flipped in a long record of the log, or in a long value in a file.
//!
//! A checksum does not show where the bit is, and trying them all takes time that grows with the
//! square of the length. So long data is followed by a *locator*: the sum of its 32-bit words, and
//! the sum of those sums' running totals. A flipped bit changes the first by its value, and the
//! second by its value times its distance from the end.
//!
//! A locator only proposes a bit. The caller must check the result against the checksum.

/// The size of a locator.
pub const BYTES: usize = 16;

/// The locator of these bytes. Zeros that pad them to a multiple of eight make no difference.
#[must_use]
pub fn of(bytes: &[u8]) -> Vec<u8> {
    sums(bytes).map(u64::to_le_bytes).concat()
}

/// The only bit that can explain why the bytes differ from their locator.
#[must_use]
pub fn flipped_bit(bytes: &[u8], locator: &[u8]) -> Option<usize> {
    let [written_sum, written_total] = locator.as_chunks::<8>().0 else { return None };
    let difference = |now: u64, written: &[u8; 8]| {
        now.wrapping_sub(u64::from_le_bytes(*written)).cast_signed().unsigned_abs()
    };
    let [sum, total] = sums(bytes);
    let value = difference(sum, written_sum);
    let from_end = usize::try_from(difference(total, written_total).checked_div(value)?).ok()?;
    let word = (bytes.len().next_multiple_of(8) / 4).checked_sub(from_end)?;
    Some(word * 32 + value.trailing_zeros() as usize)
}

fn sums(bytes: &[u8]) -> [u64; 2] {
    let (whole, rest) = bytes.split_at(bytes.len() / 8 * 8);
    let mut padded = rest.to_vec();
    padded.resize(rest.len().next_multiple_of(8), 0);
    let add = |[sum, total]: [u64; 2], word: &[u8; 4]| {
        let sum = sum.wrapping_add(u32::from_le_bytes(*word).into());
        [sum, total.wrapping_add(sum)]
    };
    whole.as_chunks().0.iter().chain(padded.as_chunks().0).fold([0, 0], add)
}
