//! Damages an input at random, without knowing its format.

use quorate_protocol::random::Random;

/// The largest numbers and the longest lengths: as plain bytes, and in MessagePack, protobuf and JSON.
const EXTREMES: [&[u8]; 9] = [
    b"\0\0\0\0",
    b"\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\xdd\xff\xff\xff\xff",
    b"\xc6\x7f\xff\xff\xff",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"18446744073709551615",
    b"-1e999",
];

/// The sample after one to three changes.
pub(crate) fn damaged(sample: &[u8], random: &mut Random) -> Vec<u8> {
    let mut bytes = sample.to_vec();
    for _ in 0..[1, 1, 2, 3][below(random, 4)] {
        if !bytes.is_empty() {
            change(&mut bytes, random);
        }
    }
    bytes
}

fn change(bytes: &mut Vec<u8>, random: &mut Random) {
    let at = place(bytes, random);
    let end = bytes.len().min(at + 1 + below(random, 12));
    let extreme = EXTREMES[below(random, EXTREMES.len())];
    let (replaced, new) = match random.below(16) {
        0..=3 => (at..at + 1, vec![bytes[at] ^ 1 << random.below(8)]),
        4 | 5 => (at..at + 1, vec![random.draw().to_le_bytes()[0]]),
        6..=8 => (at..bytes.len().min(at + extreme.len()), extreme.to_vec()),
        9..=11 => (at..at + 1, extreme.to_vec()),
        12 => (at..end, Vec::new()),
        13 => (at..bytes.len(), Vec::new()),
        // This makes long lists and deep nesting.
        14 => (at..at, bytes[at..end].repeat(1 << random.below(12))),
        _ => {
            let from = place(bytes, random);
            (at..end, bytes[from..].iter().take(end - at).copied().collect())
        }
    };
    bytes.splice(replaced, new);
}

/// A place near a byte that is not 0, because some files are mostly padding.
fn place(bytes: &[u8], random: &mut Random) -> usize {
    let used = (0..100).map(|_| below(random, bytes.len())).find(|at| bytes[*at] != 0);
    (used.unwrap_or(0) + below(random, 4)) % bytes.len()
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).expect("it is below a usize")
}
