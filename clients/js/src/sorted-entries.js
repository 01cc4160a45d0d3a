// The entries of a range in the order of their keys. A change costs one binary search.

/**
 * @import { Change } from "./watch.js"
 * @import { Entry } from "./wire.js"
 */

/** The most bytes that become text in one call: engines limit the number of arguments. */
const CHUNK_BYTES = 8192;

export class SortedEntries {
  /** The number of keys. */
  size;
  /** @type {string[]} In order. */
  #ids;
  /** @type {(Entry | null)[]} The entry of each id, or null once it is deleted. */
  #entries;
  /** @type {Map<string, Entry>} The keys that `#ids` lacks. Inserting each would move the rest. */
  #added = new Map();

  /** @param {Entry[]} [entries] in order; it takes the array over */
  constructor(entries = []) {
    this.size = entries.length;
    this.#ids = entries.map(idOf);
    this.#entries = entries;
  }

  /** @param {string} id */
  get(id) {
    const at = this.#position(id);
    return this.#ids[at] === id ? this.#entries[at] : (this.#added.get(id) ?? null);
  }

  /** @param {Change} change */
  apply({ kind, entry }) {
    const id = idOf(entry);
    const at = this.#position(id);
    const isListed = this.#ids[at] === id;
    if (isListed ? this.#entries[at] : this.#added.has(id)) this.size -= 1;
    if (kind === "put") this.size += 1;
    if (isListed) this.#entries[at] = kind === "put" ? entry : null;
    else if (kind === "put") this.#added.set(id, entry);
    else this.#added.delete(id);
    // Frees the ids of deleted keys, once there are enough of them to pay for that.
    if (this.#ids.length > 2 * this.size) this.#merge();
  }

  /** Later changes do not affect the array. */
  toArray() {
    this.#merge();
    return /** @type {Entry[]} */ (this.#entries.slice());
  }

  /** The entries by id. Later changes do not affect the map. */
  toMap() {
    return new Map(this.toArray().map((entry, at) => [this.#ids[at], entry]));
  }

  /**
   * The position of the first id that is not below this one.
   * @param {string} id
   */
  #position(id) {
    let low = 0;
    let high = this.#ids.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#ids[middle] < id) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Gives the added keys their places, and closes the gaps of the deleted ones. */
  #merge() {
    if (this.#added.size === 0 && this.size === this.#ids.length) return;
    const ids = new Array(this.size);
    const entries = new Array(this.size);
    let from = 0;
    let to = 0;
    const copyUpTo = (/** @type {number} */ end) => {
      for (; from < end; from += 1) {
        if (!this.#entries[from]) continue;
        ids[to] = this.#ids[from];
        entries[to++] = this.#entries[from];
      }
    };
    for (const id of [...this.#added.keys()].sort()) {
      copyUpTo(this.#position(id));
      ids[to] = id;
      entries[to++] = this.#added.get(id);
    }
    copyUpTo(this.#ids.length);
    this.#ids = ids;
    this.#entries = entries;
    this.#added.clear();
  }
}

/**
 * The key with one character per byte: usable in a Map, and sorted like the bytes.
 * @param {{key: Uint8Array}} entry
 * @returns {string}
 */
export function idOf({ key }) {
  if (key.length <= CHUNK_BYTES) return Reflect.apply(String.fromCharCode, null, key);
  return idOf({ key: key.subarray(0, CHUNK_BYTES) }) + idOf({ key: key.subarray(CHUNK_BYTES) });
}
