//! Reads the buckets of a bbolt file. Every number in it is checked before it is used.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, LEAF, META_BYTES, VERSION, checksum, is_etcds};

/// The largest node that is read. bbolt splits one that has more than four values.
const LONGEST_NODE: u64 = 320 << 20;
const MOST_BUCKETS: usize = 1_000;

/// A file that can be read at any place.
pub trait ReadAt {
    /// The file's length.
    fn size(&self) -> u64;

    /// Fills `buffer` with the bytes at `offset`.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String>;
}

impl ReadAt for Bytes {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        buffer.copy_from_slice(rest.and_then(|rest| rest.get(..buffer.len())).ok_or(CUT_SHORT)?);
        Ok(())
    }
}

const CUT_SHORT: &str = "it is cut short";

/// Where a value is in the file.
#[derive(Clone, Copy, Debug)]
pub(in crate::file) struct FileRange {
    offset: u64,
    pub(in crate::file) bytes: usize,
}

/// A key of a bucket and its value. Both keep their whole node in memory.
#[derive(Debug)]
pub(in crate::file) struct Row {
    pub(in crate::file) key: Bytes,
    pub(in crate::file) value: Bytes,
    pub(in crate::file) place: FileRange,
}

/// An open file.
#[derive(Debug)]
pub(in crate::file) struct Bolt<R> {
    pub(in crate::file) from: R,
    meta: Meta,
    buckets: BTreeMap<Vec<u8>, Node>,
}

#[derive(Clone, Copy, Debug)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

#[derive(Clone, Copy, Debug)]
enum Node {
    Page(u64),
    Inline(FileRange),
}

impl<R: ReadAt> Bolt<R> {
    pub(in crate::file) fn open(from: R) -> Result<Self, String> {
        let [first, second] = Meta::both(&from)?;
        let meta = if second.transaction > first.transaction { second } else { first };
        if meta.pages.checked_mul(meta.page_bytes).is_none_or(|bytes| bytes > from.size()) {
            return Err(CUT_SHORT.to_owned());
        }
        let mut bolt = Self { from, meta, buckets: BTreeMap::new() };
        let buckets = bolt.walk(Some(Node::Page(meta.root))).take(MOST_BUCKETS).map(|row| {
            let Row { key, value, place } = row?;
            let root = number::<8>(&value, 0).filter(|_| value.len() >= 16);
            let node = match root.ok_or("its list of buckets is damaged")? {
                0 => Node::Inline(FileRange { offset: place.offset + 16, bytes: place.bytes - 16 }),
                page => Node::Page(page),
            };
            Ok((key.to_vec(), node))
        });
        bolt.buckets = buckets.collect::<Result<_, String>>()?;
        Ok(bolt)
    }

    /// The number of the last transaction.
    pub(in crate::file) fn transaction(&self) -> u64 {
        self.meta.transaction
    }

    pub(in crate::file) fn has(&self, bucket: &str) -> bool {
        self.buckets.contains_key(bucket.as_bytes())
    }

    /// A bucket's rows in order; none if it is missing. The caller must stop at the first error.
    pub(in crate::file) fn rows(&self, bucket: &str) -> Walk<'_, R> {
        self.walk(self.buckets.get(bucket.as_bytes()).copied())
    }

    /// The value of a key in a small bucket.
    pub(in crate::file) fn get(&self, bucket: &str, key: &str) -> Result<Option<Bytes>, String> {
        let is_it = |row: &Result<Row, _>| row.as_ref().map_or(true, |row| row.key == key);
        Ok(self.rows(bucket).find(is_it).transpose()?.map(|row| row.value))
    }

    /// Reads a value again.
    pub(in crate::file) fn value(&self, place: FileRange) -> Result<Bytes, String> {
        let mut bytes = vec![0; place.bytes];
        self.from.read_at(&mut bytes, place.offset)?;
        Ok(bytes.into())
    }

    /// Reads every node, except the leaves of `bucket` before its last one.
    pub(super) fn read_all_but_early_leaves_of(&self, bucket: &str) -> Result<(), String> {
        for (name, root) in &self.buckets {
            let mut walk = self.walk(Some(*root));
            // All leaves of a tree are on one level. A walk lists the last node first.
            let mut level = std::mem::take(&mut walk.nodes);
            while !level.is_empty() {
                for node in level {
                    walk.visit(node)?;
                    walk.rows.clear();
                    if walk.nodes.is_empty() && name == bucket.as_bytes() {
                        break;
                    }
                }
                level = std::mem::take(&mut walk.nodes);
            }
        }
        Ok(())
    }

    fn walk(&self, root: Option<Node>) -> Walk<'_, R> {
        let nodes = root.into_iter().collect();
        Walk { bolt: self, nodes, rows: Vec::new(), last: None, pages_left: self.meta.pages }
    }
}

/// The numbers of a file's last two transactions.
pub(super) fn transactions(from: &impl ReadAt) -> Result<[u64; 2], String> {
    Ok(Meta::both(from)?.map(|meta| meta.transaction))
}

impl Meta {
    /// Both must be valid. bbolt would silently fall back to the other one, and so to older data.
    fn both(from: &impl ReadAt) -> Result<[Self; 2], String> {
        let first = Self::read(from, 0)?;
        Ok([first, Self::read(from, first.page_bytes)?])
    }

    fn read(from: &impl ReadAt, offset: u64) -> Result<Self, String> {
        let mut page = [0; HEADER_BYTES + META_BYTES + 8];
        if from.size() < offset + page.len() as u64 {
            return Err(CUT_SHORT.to_owned());
        }
        from.read_at(&mut page, offset)?;
        let (_, meta) = page.split_at(HEADER_BYTES);
        let short = |at| number::<4>(meta, at).unwrap_or(0);
        let long = |at| number::<8>(meta, at).unwrap_or(0);
        let page_bytes = short(8);
        let is_whole = is_etcds(&page)
            && checksum(meta.split_at(META_BYTES).0) == long(META_BYTES)
            && (512..=1 << 24).contains(&page_bytes);
        if !is_whole {
            return Err("one of its first two pages is damaged".to_owned());
        }
        if short(4) != u64::from(VERSION) {
            return Err(format!("it is of bbolt's format {}, not {VERSION}", short(4)));
        }
        Ok(Self { page_bytes, root: long(16), pages: long(40), transaction: long(48) })
    }
}

/// Visits the rows of a tree.
pub(in crate::file) struct Walk<'a, R> {
    bolt: &'a Bolt<R>,
    /// The nodes and rows to visit, the next one last.
    nodes: Vec<Node>,
    rows: Vec<Row>,
    last: Option<Bytes>,
    /// How many more pages may be visited. It reaches 0 only if a damaged tree has a loop.
    pages_left: u64,
}

impl<R: ReadAt> Iterator for Walk<'_, R> {
    type Item = Result<Row, String>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.rows.is_empty() {
            let node = self.nodes.pop()?;
            if let Err(what) = self.visit(node) {
                return Some(Err(what));
            }
        }
        let row = self.rows.pop()?;
        let is_in_order = self.last.replace(row.key.clone()).is_none_or(|last| last < row.key);
        Some(if is_in_order { Ok(row) } else { Err(damaged(row.place)) })
    }
}

impl<R: ReadAt> Walk<'_, R> {
    fn visit(&mut self, node: Node) -> Result<(), String> {
        let place = match node {
            Node::Page(page) => self.place_of(page)?,
            Node::Inline(place) => place,
        };
        let bytes = self.bolt.value(place)?;
        self.add_elements(&bytes, place.offset).ok_or_else(|| damaged(place))
    }

    fn place_of(&mut self, page: u64) -> Result<FileRange, String> {
        let Meta { page_bytes, pages, .. } = self.bolt.meta;
        let wrong = || format!("its page {page} is damaged, or the page that points to it");
        if !(2..pages).contains(&page) {
            return Err(wrong());
        }
        let offset = page * page_bytes;
        let header = self.bolt.value(FileRange { offset, bytes: HEADER_BYTES })?;
        let length = number::<4>(&header, 12).ok_or_else(wrong)? + 1;
        let fits = length <= pages - page && length * page_bytes <= LONGEST_NODE;
        if number::<8>(&header, 0) != Some(page) || !fits {
            return Err(wrong());
        }
        self.pages_left = self.pages_left.checked_sub(length).ok_or_else(wrong)?;
        Ok(FileRange { offset, bytes: usize::try_from(length * page_bytes).map_err(|_| wrong())? })
    }

    fn add_elements(&mut self, node: &Bytes, offset: u64) -> Option<()> {
        let kind = u16::try_from(number::<2>(node, 8)?).ok()?;
        let count = usize::try_from(number::<2>(node, 10)?).ok()?;
        if kind != LEAF && (kind != BRANCH || count == 0) {
            return None;
        }
        // Rows must not overlap, or a small file could seem to hold any amount.
        let mut end = node.len();
        for at in (0..count).rev().map(|element| HEADER_BYTES + element * ELEMENT_BYTES) {
            if kind == BRANCH {
                self.nodes.push(Node::Page(number::<8>(node, at + 8)?));
                continue;
            }
            let size = |field: usize| usize::try_from(number::<4>(node, at + field)?).ok();
            let key_at = at.checked_add(size(4)?)?;
            let value_at = key_at.checked_add(size(8)?)?;
            let value_end = value_at.checked_add(size(12)?).filter(|it| *it <= end)?;
            end = key_at;
            self.rows.push(Row {
                key: node.slice(key_at..value_at),
                value: node.slice(value_at..value_end),
                place: FileRange { offset: offset + value_at as u64, bytes: value_end - value_at },
            });
        }
        Some(())
    }
}

fn damaged(place: FileRange) -> String {
    format!("it is damaged near byte {}", place.offset)
}

/// The little-endian number of `N` bytes at a place.
fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<u64> {
    let digits = bytes.get(at..)?.first_chunk::<N>()?;
    Some(digits.iter().rev().fold(0, |number, digit| number << 8 | u64::from(*digit)))
}
