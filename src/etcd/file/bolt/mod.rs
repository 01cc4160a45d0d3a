//! The file format of bbolt, in which etcd keeps its data (`bbolt:internal/common/{page,meta}.go`).
//!
//! ```text
//!   page     id 8 │ kind 2 │ count 2 │ further pages 4 │ elements │ their keys and values
//!   meta     magic 4 │ version 4 │ page size 4 │ 4 │ root 8 │ 8 │ free list 8 │ pages 8 │ transaction 8 │ checksum 8
//!   branch   position 4 │ key length 4 │ page 8
//!   leaf     is a bucket 4 │ position 4 │ key length 4 │ value length 4
//! ```
//!
//! Pages 0 and 1 are meta pages, and the one with the later transaction is current. A position is
//! an offset from the start of its element. Each bucket is a B+ tree, and the root tree lists the
//! buckets. A bucket's value is its root page and 8 more bytes; if the root is 0, the bucket's only
//! leaf follows. Numbers are in the machine's byte order, and only little-endian files are read.

mod frozen;
mod read;
mod write;

pub use frozen::Frozen;
pub use read::ReadAt;
pub(super) use read::{Bolt, FileRange, Row};
pub(super) use write::{Rows, write};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
/// The part of a meta that its checksum covers.
const META_BYTES: usize = 56;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;
const FREE_LIST: u16 = 16;

/// Whether a file that starts with these bytes is one of etcd's.
#[must_use]
pub fn is_etcds(start: &[u8]) -> bool {
    start.get(HEADER_BYTES..).is_some_and(|meta| meta.starts_with(&MAGIC.to_le_bytes()))
}

/// FNV-1a with 64 bits.
fn checksum(meta: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    meta.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
