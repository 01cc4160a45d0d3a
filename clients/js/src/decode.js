// Reads MessagePack (https://github.com/msgpack/msgpack/blob/master/spec.md).
//
// No package is used, because nodes serve this client to browsers without a build step.
// An integer is decoded as a number if that is exact, and as a `bigint` otherwise.

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Replies repeat a few field names, so short texts are cached by a hash of their bytes. */
const knownTexts = Array.from({ length: 1024 }, () => "");
const MAX_KNOWN_BYTES = 20;
/** Up to this length, a loop copies bytes faster than `slice` does. */
const SHORT_BYTES = 64;

/**
 * Values that consist of their type byte.
 * @type {Record<number, null | boolean>}
 */
const CONSTANTS = { 0xc0: null, 0xc2: false, 0xc3: true };

class Reader {
  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.at = 0;
  }

  /** @param {number} count */
  take(count) {
    const at = this.at;
    this.at += count;
    if (this.at > this.bytes.length) throw new RangeError("a value is cut short");
    return at;
  }

  /**
   * @param {number} bytes
   * @returns {number}
   */
  unsigned(bytes) {
    const at = this.take(bytes);
    if (bytes === 1) return this.view.getUint8(at);
    return bytes === 2 ? this.view.getUint16(at) : this.view.getUint32(at);
  }

  /** @param {number} count */
  raw(count) {
    const at = this.take(count);
    if (count > SHORT_BYTES) return this.bytes.slice(at, at + count);
    const copy = new Uint8Array(count);
    for (let index = 0; index < count; index += 1) copy[index] = this.bytes[at + index];
    return copy;
  }

  /** @param {number} count */
  text(count) {
    const { bytes } = this;
    const at = this.take(count);
    if (count === 0) return "";
    const hash = count * 131 + bytes[at] * 31 + bytes[at + (count >> 1)] * 7 + bytes[this.at - 1];
    const slot = hash % knownTexts.length;
    const known = knownTexts[slot];
    if (known.length === count) {
      let same = 0;
      while (same < count && known.charCodeAt(same) === bytes[at + same]) same += 1;
      if (same === count) return known;
    }
    const text = decoder.decode(bytes.subarray(at, at + count));
    if (count <= MAX_KNOWN_BYTES && text.length === count) knownTexts[slot] = text;
    return text;
  }

  /**
   * @param {number} count
   * @returns {any[]}
   */
  array(count) {
    if (count > this.bytes.length - this.at) throw new RangeError("a value is cut short");
    const items = new Array(count);
    for (let index = 0; index < count; index += 1) items[index] = this.value();
    return items;
  }

  /**
   * @param {number} count
   * @returns {Record<string, any>}
   */
  map(count) {
    // Without a prototype, `__proto__` is an ordinary name.
    // In V8, `Object.create(null)` would make a slower hash table.
    const map = Object.setPrototypeOf({}, null);
    for (let left = count; left > 0; left -= 1) {
      const name = this.value();
      map[name] = this.value();
    }
    return map;
  }

  /** @returns {any} */
  value() {
    const type = this.bytes[this.take(1)];
    if (type < 0x80) return type;
    if (type < 0x90) return this.map(type & 0x0f);
    if (type < 0xa0) return this.array(type & 0x0f);
    if (type < 0xc0) return this.text(type & 0x1f);
    if (type >= 0xe0) return type - 0x100;
    return this.typed(type);
  }

  /**
   * Reads a value whose length or number follows its type byte.
   * @param {number} type
   * @returns {any}
   */
  typed(type) {
    if (type < 0xc4 && type in CONSTANTS) return CONSTANTS[type];
    if (type >= 0xc4 && type <= 0xc6) return this.raw(this.unsigned(1 << (type - 0xc4)));
    if (type >= 0xca && type <= 0xd3) return this.number(type);
    if (type >= 0xd9 && type <= 0xdb) return this.text(this.unsigned(1 << (type - 0xd9)));
    if (type === 0xdc || type === 0xdd) return this.array(this.unsigned(2 * (type - 0xdb)));
    if (type === 0xde || type === 0xdf) return this.map(this.unsigned(2 * (type - 0xdd)));
    throw new RangeError(`unsupported MessagePack type 0x${type.toString(16)}`);
  }

  /**
   * @param {number} type
   * @returns {number | bigint}
   */
  number(type) {
    switch (type) {
      case 0xca: return this.view.getFloat32(this.take(4));
      case 0xcb: return this.view.getFloat64(this.take(8));
      case 0xcf: return exact(this.view.getBigUint64(this.take(8)));
      case 0xd0: return this.view.getInt8(this.take(1));
      case 0xd1: return this.view.getInt16(this.take(2));
      case 0xd2: return this.view.getInt32(this.take(4));
      case 0xd3: return exact(this.view.getBigInt64(this.take(8)));
      default: return this.unsigned(1 << (type - 0xcc));
    }
  }
}

/**
 * Converts to a number if that is exact.
 * @param {bigint} integer
 */
function exact(integer) {
  return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
}

/**
 * Decodes all values of a message.
 * @param {Uint8Array} bytes
 * @returns {any[]}
 */
export function decode(bytes) {
  const reader = new Reader(bytes);
  const values = [];
  while (reader.at < bytes.length) values.push(reader.value());
  return values;
}
