// Keys, values and entries (docs/reference/protocol.md, section 5).

import { Utf8, isBytes, utf8 } from "./encode.js";
import { checkOptions } from "./errors.js";

// By default, a decoder drops U+FEFF at the start of a text.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** @typedef {string | Uint8Array} Data A key or a value. Text is stored as UTF-8. */
/** @typedef {Record<string, any>} Arguments */
/**
 * @typedef {object} Keys Selects keys by one of `key`, `prefix` and `start`.
 * @property {Data} [key]
 * @property {Data} [prefix]
 * @property {Data} [start] the first key of a range
 * @property {Data} [end] the first key after that range
 */

const KEY_OPTIONS = ["key", "prefix", "start", "end"];

/**
 * Always returns a copy, so that the caller and the client never change each other's bytes.
 * @param {Data} data
 * @returns {Uint8Array}
 */
export function asBytes(data) {
  if (typeof data === "string") return utf8(data);
  if (isBytes(data)) return new Uint8Array(data);
  throw new TypeError(`keys and values must be text or Uint8Array, not ${typeof data}`);
}

/**
 * Like `asBytes` without the copy, for a request that is encoded at once.
 * @param {Data} data
 * @returns {Uint8Array | Utf8}
 */
export function asField(data) {
  if (typeof data === "string") return new Utf8(data);
  return isBytes(data) ? data : asBytes(data);
}

/**
 * The name of a lock, an election or a queue. Bytes, such as `entry.key`, mean the same as their
 * text, and so does a number.
 * @param {unknown} name
 */
export function nameOf(name) {
  if (["string", "number", "bigint"].includes(typeof name)) return String(name);
  if (!isBytes(name)) throw new TypeError(`a name must be text, not ${typeof name}`);
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(name);
  } catch {
    throw new TypeError("a name must be text, but these bytes are not UTF-8");
  }
}

/** @param {Uint8Array} bytes */
export function textOf(bytes) {
  return decoder.decode(bytes);
}

/**
 * @param {Uint8Array} bytes
 * @returns {any}
 */
export function jsonOf(bytes) {
  return JSON.parse(textOf(bytes).replace(/^\uFEFF/, ""));
}

/**
 * A key and its value at some revision.
 *
 * `text` and `name` show bytes that are not UTF-8 as U+FFFD. Use `value` and `key` for those.
 */
export class Entry {
  /** @param {Record<string, any>} row */
  constructor(row) {
    /** @type {Uint8Array} */
    this.key = row.key;
    /** @type {Uint8Array} */
    this.value = row.value;
    /** @type {number} The revision that created the key. */
    this.createRevision = row.create_revision;
    /** @type {number} The revision that last wrote the key. */
    this.modRevision = row.mod_revision;
    /** @type {number} The number of writes since the key was created. */
    this.version = row.version;
    /** @type {number} The lease that the key belongs to, or 0. */
    this.lease = row.lease ?? 0;
  }

  /** The key as text. */
  get name() {
    return textOf(this.key);
  }

  /** The value as text. */
  get text() {
    return textOf(this.value);
  }

  /**
   * The value, parsed as JSON.
   * @returns {any}
   */
  json() {
    return jsonOf(this.value);
  }

  /** A plain object. Key and value are text if they are UTF-8, and arrays of bytes if not. */
  toJSON() {
    const { createRevision, modRevision, version, lease } = this;
    const contents = { key: printable(this.key), value: printable(this.value) };
    return { ...contents, createRevision, modRevision, version, lease };
  }

  toString() {
    return `${this.name}=${this.text}`;
  }
}

Object.defineProperty(Entry.prototype, Symbol.for("nodejs.util.inspect.custom"), {
  value: Entry.prototype.toJSON,
});

/** @param {Uint8Array} bytes */
function printable(bytes) {
  const text = decoder.decode(bytes);
  return !text.includes("\uFFFD") || sameBytes(utf8(text), bytes) ? text : [...bytes];
}

/** @param {Record<string, any> | null | undefined} row */
export function entryOrNull(row) {
  return row ? new Entry(row) : null;
}

/**
 * Checks and copies a selection of keys.
 * @param {Keys} keys
 * @param {string[]} [otherOptions] what else the object may contain
 * @returns {Arguments}
 */
export function keysOf(keys, otherOptions = []) {
  checkOptions(keys, [...KEY_OPTIONS, ...otherOptions]);
  const { key, prefix, start, end } = keys;
  const named = Object.entries({ key, prefix, start }).filter(([, data]) => data !== undefined);
  if (named.length !== 1 || (end !== undefined && start === undefined)) {
    const rule = "pass exactly one of `key`, `prefix` and `start`; `end` needs `start`";
    throw new TypeError(rule);
  }
  const [[name, data]] = named;
  return {
    [name]: asBytes(/** @type {Data} */ (data)),
    end: end === undefined ? undefined : asBytes(end),
  };
}

/**
 * A selection of keys as a range.
 * @param {Arguments} keys
 * @returns {{start: Uint8Array, end?: Uint8Array}}
 */
export function rangeOf({ key, prefix, start, end }) {
  if (key) return { start: key, end: after(key) };
  return prefix ? { start: prefix, end: prefixEnd(prefix) } : { start, end };
}

/**
 * The first key after all keys with the prefix, if there is one.
 * @param {Uint8Array} prefix
 * @returns {Uint8Array | undefined}
 */
export function prefixEnd(prefix) {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return undefined;
  // Not `slice`: on a Buffer, that makes no copy.
  const end = new Uint8Array(prefix.subarray(0, last + 1));
  end[last] += 1;
  return end;
}

/**
 * The first possible key after a key.
 * @param {Uint8Array} key
 * @returns {Uint8Array}
 */
export function after(key) {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/**
 * @param {Uint8Array} left
 * @param {Uint8Array} right
 */
export function sameBytes(left, right) {
  return left.length === right.length && left.every((byte, index) => byte === right[index]);
}
