// Reads the names of keys: flat, as a tree whose folders end at a slash, or those that match.

import { after, asBytes, prefixEnd } from "./client/wire.js";
import { folderOf, SLASH } from "./key-address.js";

/** @typedef {{key: Uint8Array, isFolder: boolean}} Row */

export const PAGE = 100;
const LONG_PAGE = 1000;
const SHORT_PAGE = 4;
const decoder = new TextDecoder();

/** Compares keys in byte order. @param {Uint8Array} key @param {Uint8Array} other */
export function compare(key, other) {
  const index = key.findIndex((byte, at) => byte !== other[at]);
  return index < 0 || index >= other.length ? key.length - other.length : key[index] - other[index];
}

/** @param {Uint8Array} key @param {Uint8Array} prefix */
export const startsWith = (key, prefix) => prefix.every((byte, index) => byte === key[index]);

/**
 * The prefixes within a folder that may be read, in order. A request must stay within one.
 * @param {Uint8Array} folder
 * @param {Uint8Array[]} allowed the token's prefixes
 */
export function readableParts(folder, allowed) {
  if (allowed.some((prefix) => startsWith(folder, prefix))) return [folder];
  const parts = allowed.filter((prefix) => startsWith(prefix, folder)).sort(compare);
  return parts.filter((part, at) => !parts.slice(0, at).some((wider) => startsWith(part, wider)));
}

/** @param {string} text */
const folded = (text) => text.normalize().toLowerCase();

export class Listing {
  /** Set when nobody waits for the rows any more, which ends a long search. */
  isDropped = false;
  /** The work done so far: each name that was read counts 1, and each request 100. */
  cost = 0;
  /** The name of the folder, as the search compares it. */
  #path;
  /** The readable keys whose full name the search may be. */
  #meant;

  /**
   * @param {import("./key-store.js").KeyStore} store
   * @param {import("./key-address.js").Place} place
   * @param {Uint8Array[]} allowed the token's prefixes
   */
  constructor(store, { folder, find, isFlat }, allowed) {
    this.store = store;
    this.folder = folder;
    this.find = folded(find);
    this.isTree = !isFlat && !find;
    this.prefixes = readableParts(folder, allowed);
    this.#path = folded(decoder.decode(folderOf(folder)));
    const typed = asBytes(find);
    const inFolder = Uint8Array.of(...folderOf(folder), ...typed);
    const names = inFolder.length > typed.length ? [inFolder, typed] : [typed];
    this.#meant = names.filter((key) => find && allowed.some((it) => startsWith(key, it)));
  }

  /**
   * Whether the search finds a key of this folder. The folder's own name counts only if the text
   * begins with all of it, or else each of its letters would find every key.
   * @param {Uint8Array} key
   */
  finds(key) {
    if (!this.find) return true;
    const name = folded(decoder.decode(key));
    const isFullName = this.find.startsWith(this.#path) && name.startsWith(this.find);
    return isFullName || name.includes(this.find, this.#path.length);
  }

  /** The deleted keys that the search names in full, from this folder or from the top. */
  async deletedKeys() {
    const deletions = await Promise.all(this.#meant.map((key) => this.store.deletion(key)));
    return this.#meant.filter((_, at) => deletions[at]);
  }

  /**
   * Reads up to `most` rows in [from, until). `next` is the key to go on from, if there are more.
   * @param {Uint8Array} from
   * @param {Uint8Array | undefined} until
   * @param {number} most
   * @returns {Promise<{rows: Row[], next?: Uint8Array}>}
   */
  async read(from, until, most) {
    /** @type {Row[]} */
    const rows = [];
    let start = from;
    let limit = this.isTree ? PAGE : Math.max(most + 1, this.find ? LONG_PAGE : 0);
    for (let range; !this.isDropped && (range = this.#range(start, until));) {
      const page = await this.store.read("range", { ...range, limit, keys_only: true });
      this.cost += 100 + page.entries.length;
      const known = rows.length;
      start = this.#collect(page.entries, rows) ?? start;
      if (rows.length > most) return { rows: rows.slice(0, most), next: endOf(rows[most - 1]) };
      // A large folder needs only its first key, and its neighbors tend to be large, too.
      if (this.isTree) limit = rows.length - known === 1 ? SHORT_PAGE : PAGE;
      if (page.more) continue;
      if (!range.end) break;
      if (compare(start, range.end) < 0) start = range.end;
    }
    return { rows };
  }

  /**
   * The first readable range within [from, until).
   * @param {Uint8Array} from
   * @param {Uint8Array | undefined} until
   */
  #range(from, until) {
    return this.prefixes
      .map((prefix) => ({
        start: compare(from, prefix) > 0 ? from : prefix,
        end: [prefixEnd(prefix), until]
          .filter((end) => end !== undefined)
          .sort(compare)
          .at(0),
      }))
      .find(({ start, end }) => !end || compare(start, end) < 0);
  }

  /**
   * Adds the rows of a page, and returns where the next page starts.
   * @param {{key: Uint8Array}[]} entries
   * @param {Row[]} rows
   */
  #collect(entries, rows) {
    /** @type {Row | undefined} */
    let row;
    for (const { key } of entries) {
      if (row?.isFolder && startsWith(key, row.key)) continue;
      const slash = this.isTree ? key.indexOf(SLASH, this.folder.length) : -1;
      row = { key: slash < 0 ? key : key.slice(0, slash + 1), isFolder: slash >= 0 };
      if (this.finds(key)) rows.push(row);
    }
    return row && endOf(row);
  }
}

/** The first possible key after a row. @param {Row} row */
const endOf = ({ key, isFolder }) => (isFolder && prefixEnd(key)) || after(key);
