//! "Did you mean" hints for unknown words.

/// A suffix for an error message. It suggests the closest known word, or lists all if none is
/// close.
#[must_use]
pub fn meant(word: &str, known: &[&str]) -> String {
    let alike = |other: &str| strsim::normalized_damerau_levenshtein(word, other);
    // A word of over twice the length is never close, and the comparison takes memory for each pair
    // of letters.
    let candidates = known.iter().filter(|other| word.chars().nth(2 * other.len()).is_none());
    let nearest = candidates.max_by(|a, b| alike(a).total_cmp(&alike(b)));
    match nearest.filter(|nearest| alike(nearest) >= 0.5) {
        Some(nearest) => format!(": did you mean \"{nearest}\"?"),
        None => format!(": the choices are {}", known.join(", ")),
    }
}
