//! Writes a bbolt file sequentially, from its first byte to its last. The first pages refer to the
//! last ones, so all tree nodes are planned from the sizes of the rows before any value is read.

use std::ops::Range;

use bytes::{BufMut, Bytes};

use super::{BRANCH, ELEMENT_BYTES, FREE_LIST, HEADER_BYTES, LEAF, MAGIC, META, VERSION, checksum};

const PAGE_BYTES: usize = 4_096;
/// The target size of a leaf. Leaves are padded to whole pages, so a leaf of several pages wastes
/// less. bbolt splits such a leaf when it changes.
const LEAF_BYTES: usize = 16 * PAGE_BYTES;
const CHILDREN: usize = 100;
const FREE_LIST_PAGE: u64 = 2;

/// The rows of a bucket, in order of their keys.
pub(in crate::file) trait Rows: Send {
    fn count(&self) -> usize;
    fn key(&self, row: usize) -> Bytes;
    fn value_bytes(&self, row: usize) -> usize;
    fn value(&self, row: usize) -> Bytes;
}

impl Rows for Vec<(Bytes, Bytes)> {
    fn count(&self) -> usize {
        self.len()
    }

    fn key(&self, row: usize) -> Bytes {
        self.get(row).map(|(key, _)| key.clone()).unwrap_or_default()
    }

    fn value_bytes(&self, row: usize) -> usize {
        self.value(row).len()
    }

    fn value(&self, row: usize) -> Bytes {
        self.get(row).map(|(_, value)| value.clone()).unwrap_or_default()
    }
}

/// A node's first row and its first page.
type Child = (usize, u64);

enum Node {
    Leaf(Range<usize>),
    Branch(Vec<Child>),
}

struct Tree {
    rows: Box<dyn Rows>,
    /// Each node with its first page, in the order of the file. The last one is the root.
    nodes: Vec<(u64, Node)>,
}

/// The size and the pieces of a file with these buckets, which must be in order of their names.
pub(in crate::file) fn write(
    buckets: Vec<(&'static str, Box<dyn Rows>)>,
    transaction: u64,
) -> (u64, impl Iterator<Item = Bytes> + Send) {
    let mut pages = FREE_LIST_PAGE + 1;
    let mut trees = Vec::new();
    let mut list: Vec<(Bytes, Bytes)> = Vec::new();
    for (name, rows) in buckets {
        let tree = Tree::plan(rows, &mut pages);
        list.push((name.into(), [tree.root(), 0].map(u64::to_le_bytes).concat().into()));
        trees.push(tree);
    }
    let list = Tree::plan(Box::new(list), &mut pages);
    let meta = |page| meta(page, list.root(), pages, transaction + page - 1);
    let start = [meta(0), meta(1), node(FREE_LIST_PAGE, FREE_LIST, 0, &[])];
    let nodes = trees.into_iter().flat_map(|tree| tree.encode(false)).chain(list.encode(true));
    (pages * PAGE_BYTES as u64, start.into_iter().chain(nodes))
}

impl Tree {
    /// Gives the nodes the pages from `pages` on, and advances it.
    fn plan(rows: Box<dyn Rows>, pages: &mut u64) -> Self {
        let mut nodes = Vec::new();
        let mut add = |first_row, node, bytes: usize| {
            let page = *pages;
            nodes.push((page, node));
            *pages += (HEADER_BYTES + bytes).div_ceil(PAGE_BYTES) as u64;
            (first_row, page)
        };
        let mut level = Vec::new();
        let mut first = 0;
        let mut bytes = 0;
        for row in 0..rows.count() {
            let size = ELEMENT_BYTES + rows.key(row).len() + rows.value_bytes(row);
            if row > first && HEADER_BYTES + bytes + size > LEAF_BYTES {
                level.push(add(first, Node::Leaf(first..row), std::mem::take(&mut bytes)));
                first = row;
            }
            bytes += size;
        }
        level.push(add(first, Node::Leaf(first..rows.count()), bytes));
        while level.len() > 1 {
            // bbolt asserts that a branch has at least two children, so spread the children evenly.
            let branches = level.len().div_ceil(CHILDREN);
            let start = |branch: usize| branch * level.len() / branches;
            let branch = |branch| {
                let children: &[Child] = level.get(start(branch)..start(branch + 1))?;
                let bytes = children.iter().map(|(row, _)| ELEMENT_BYTES + rows.key(*row).len());
                Some(add(children.first()?.0, Node::Branch(children.to_vec()), bytes.sum()))
            };
            level = (0..branches).filter_map(branch).collect();
        }
        Self { rows, nodes }
    }

    fn root(&self) -> u64 {
        self.nodes.last().map_or(0, |(page, _)| *page)
    }

    fn encode(self, has_buckets: bool) -> impl Iterator<Item = Bytes> + Send {
        let Self { rows, nodes } = self;
        nodes.into_iter().map(move |(page, planned)| match planned {
            Node::Leaf(range) => leaf(page, &*rows, range, has_buckets),
            Node::Branch(children) => branch(page, &*rows, &children),
        })
    }
}

fn leaf(page: u64, rows: &dyn Rows, range: Range<usize>, has_buckets: bool) -> Bytes {
    let count = range.len();
    let mut elements = Vec::new();
    let mut data = Vec::new();
    for row in range {
        let key = rows.key(row);
        let value = rows.value(row);
        let position = count * ELEMENT_BYTES - elements.len() + data.len();
        for number in [usize::from(has_buckets), position, key.len(), value.len()] {
            elements.put_uint_le(number as u64, 4);
        }
        data.extend_from_slice(&key);
        data.extend_from_slice(&value);
    }
    node(page, LEAF, count, &[&elements, &data])
}

fn branch(page: u64, rows: &dyn Rows, children: &[Child]) -> Bytes {
    let mut elements = Vec::new();
    let mut keys = Vec::new();
    for (row, child) in children {
        let key = rows.key(*row);
        let position = children.len() * ELEMENT_BYTES - elements.len() + keys.len();
        elements.put_uint_le(position as u64, 4);
        elements.put_uint_le(key.len() as u64, 4);
        elements.put_u64_le(*child);
        keys.extend_from_slice(&key);
    }
    node(page, BRANCH, children.len(), &[&elements, &keys])
}

fn meta(page: u64, root: u64, pages: u64, transaction: u64) -> Bytes {
    let mut meta = Vec::new();
    for number in [MAGIC.into(), VERSION.into(), PAGE_BYTES as u64, 0] {
        meta.put_uint_le(number, 4);
    }
    for number in [root, 0, FREE_LIST_PAGE, pages, transaction] {
        meta.put_u64_le(number);
    }
    node(page, META, 0, &[&meta, &checksum(&meta).to_le_bytes()])
}

fn node(page: u64, kind: u16, count: usize, parts: &[&[u8]]) -> Bytes {
    let bytes = HEADER_BYTES + parts.iter().map(|part| part.len()).sum::<usize>();
    let pages = bytes.div_ceil(PAGE_BYTES);
    let mut out = Vec::with_capacity(pages * PAGE_BYTES);
    out.put_u64_le(page);
    out.put_u16_le(kind);
    out.put_uint_le(count as u64, 2);
    out.put_uint_le(pages as u64 - 1, 4);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out.resize(pages * PAGE_BYTES, 0);
    out.into()
}
