//! "Did you mean" hints for unknown words.

/// A suffix for an error message. It suggests the closest known word, or lists all if none is
/// close.
#[must_use]
pub fn meant(word: &str, known: &[&str]) -> String {
    let alike = |other: &str| strsim::normalized_damerau_levenshtein(word, other);
    let nearest = known.iter().max_by(|a, b| alike(a).total_cmp(&alike(b)));
    match nearest.filter(|nearest| alike(nearest) >= 0.5) {
        Some(nearest) => format!(": did you mean \"{nearest}\"?"),
        None => format!(": the choices are {}", known.join(", ")),
    }
}
