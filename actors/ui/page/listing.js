// Keys page by page: one after the other, or as a tree, where all that is behind the next slash is one row.

import { after, asBytes, Entry, prefixEnd } from "./client/wire.js";

/**
 * @typedef {import("./client/client.js").Client} Client
 * @typedef {Entry | {folder: string}} Row
 */

const PAGE = 100;
const SLASH = 47;

/** What a key is in, behind a prefix; empty for nothing. @param {Uint8Array} key @param {number} prefix its length */
const folderOf = (key, prefix) => key.slice(0, key.indexOf(SLASH, prefix) + 1);

/**
 * The next rows, from a key on, and where the page behind them begins: nowhere where there is none.
 * @param {Client} db
 * @param {string} prefix
 * @param {Uint8Array} start
 * @param {boolean} isTree
 */
export async function nextPage(db, prefix, start, isTree) {
  const [head, end] = [asBytes(prefix), prefixEnd(asBytes(prefix))];
  /** @type {Row[]} */
  const rows = [];
  /** @type {Uint8Array | undefined} */
  let next = start;
  while (next && rows.length < PAGE) {
    // What this node has is enough to look at, and is there without a leader.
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
