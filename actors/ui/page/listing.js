// Lists keys page by page, either flat or as a tree whose folders end at a slash.

import { after, asBytes, Entry, prefixEnd } from "./client/wire.js";

/**
 * @typedef {import("./client/store.js").Store} Store
 * @typedef {Entry | {folder: string}} Row
 */

const PAGE = 100;
const SLASH = 47;

/**
 * The key's first folder after the prefix; empty if it has none.
 * @param {Uint8Array} key
 * @param {number} prefix its length
 */
const folderOf = (key, prefix) => key.slice(0, key.indexOf(SLASH, prefix) + 1);

/**
 * Returns the rows from `start` on, and the start of the next page if there is one.
 * @param {Store} db
 * @param {string} prefix
 * @param {Uint8Array} start
 * @param {boolean} isTree
 */
export async function nextPage(db, prefix, start, isTree) {
  const head = asBytes(prefix);
  const end = prefixEnd(asBytes(prefix));
  /** @type {Row[]} */
  const rows = [];
  /** @type {Uint8Array | undefined} */
  let next = start;
  while (next && rows.length < PAGE) {
    // A stale read is good enough for browsing, and works without a leader.
    const page = await db.call("range", { start: next, end, limit: PAGE, consistency: "stale" });
    /** @type {Uint8Array | undefined} */
    let skipped;
    for (const row of page.entries) {
      const entry = new Entry(row);
      if (skipped && isBefore(entry.key, skipped)) continue;
      const folder = isTree ? folderOf(entry.key, head.length) : new Uint8Array();
      skipped = folder.length > 0 ? prefixEnd(folder) : undefined;
      rows.push(skipped ? { folder: new TextDecoder().decode(folder) } : entry);
      next = skipped ?? after(entry.key);
    }
    if (!page.more) next = undefined;
  }
  return { rows, next };
}

/** Whether a key is before another one. @param {Uint8Array} key @param {Uint8Array} other */
function isBefore(key, other) {
  const place = key.findIndex((byte, at) => byte !== other[at]);
  return place < 0 ? key.length < other.length : place < other.length && key[place] < other[place];
}
