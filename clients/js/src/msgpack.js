// The part of MessagePack that the protocol uses (github.com/msgpack/msgpack/blob/master/spec.md).
//
// No package is used, because nodes serve this client to browsers without a build step.
// An integer is decoded as a number if that is exact, and as a `bigint` otherwise.

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @typedef {null | undefined | boolean | number | bigint | string | Uint8Array} Scalar */
/** @typedef {Scalar | Data[] | {[name: string]: Data}} Data */

/**
 * Refuses text that UTF-8 cannot hold. Replacing characters could turn two keys into one.
 * @param {string} text
 */
export function utf8(text) {
  if (/\p{Surrogate}/u.test(text)) {
    throw new TypeError("the text has half of a character (a lone surrogate): was it cut?");
  }
  return encoder.encode(text);
}

class Writer {
  constructor() {
    this.bytes = new Uint8Array(256);
    this.length = 0;
  }

  /** @param {number} count */
  reserve(count) {
    if (this.length + count > this.bytes.length) {
      const larger = new Uint8Array(Math.max(this.bytes.length * 2, this.length + count));
      larger.set(this.bytes);
      this.bytes = larger;
    }
    const at = this.length;
    this.length += count;
    return new DataView(this.bytes.buffer, at, count);
  }

  /** @param {Uint8Array} bytes */
  raw(bytes) {
    this.reserve(bytes.length);
    this.bytes.set(bytes, this.length - bytes.length);
  }

  /**
   * Writes a type byte, then the number in as few bytes as possible.
   * @param {[number, number, number]} types the type bytes for 8, 16 and 32 bits
   * @param {number} number
   */
  sized([of8, of16, of32], number) {
    if (number < 0x100 && of8) {
      const view = this.reserve(2);
      view.setUint8(0, of8);
      view.setUint8(1, number);
    } else if (number < 0x10000) {
      const view = this.reserve(3);
      view.setUint8(0, of16);
      view.setUint16(1, number);
    } else {
      const view = this.reserve(5);
      view.setUint8(0, of32);
      view.setUint32(1, number);
    }
  }

  /** @param {number | bigint} number */
  integer(number) {
    if (typeof number === "number" && !Number.isSafeInteger(number)) {
      throw new TypeError(`${number} is not a whole number, or is too large to be exact`);
    }
    if (number >= 2n ** 64n || number < -(2n ** 63n)) {
      throw new RangeError(`${number} has more than 64 bits`);
    }
    if (number >= 0 && number < 0x80) this.reserve(1).setUint8(0, Number(number));
    else if (number >= 0 && number <= 0xffffffff) this.sized([0xcc, 0xcd, 0xce], Number(number));
    else if (number >= 0) {
      const view = this.reserve(9);
      view.setUint8(0, 0xcf);
      view.setBigUint64(1, BigInt(number));
    } else if (number >= -32) this.reserve(1).setInt8(0, Number(number));
    else this.negative(number);
  }

  /** @param {number | bigint} number */
  negative(number) {
    const bytes = [1, 2, 4].find((size) => number >= -(2 ** (8 * size - 1))) ?? 8;
    const type = 0xd0 + Math.log2(bytes);
    const view = this.reserve(1 + bytes);
    view.setUint8(0, type);
    if (bytes === 1) view.setInt8(1, Number(number));
    else if (bytes === 2) view.setInt16(1, Number(number));
    else if (bytes === 4) view.setInt32(1, Number(number));
    else view.setBigInt64(1, BigInt(number));
  }

  /** @param {string} text */
  text(text) {
    const bytes = utf8(text);
    if (bytes.length < 32) this.reserve(1).setUint8(0, 0xa0 | bytes.length);
    else this.sized([0xd9, 0xda, 0xdb], bytes.length);
    this.raw(bytes);
  }

  /**
   * @param {number} count
   * @param {number} short the type byte for fewer than 16 items
   * @param {number} long the type byte for a count of 16 bits
   */
  collection(count, short, long) {
    if (count < 16) this.reserve(1).setUint8(0, short | count);
    else this.sized([0, long, long + 1], count);
  }

  /** @param {Data} value */
  value(value) {
    if (value === null || value === undefined) this.reserve(1).setUint8(0, 0xc0);
    else if (typeof value === "boolean") this.reserve(1).setUint8(0, value ? 0xc3 : 0xc2);
    else if (typeof value === "number" || typeof value === "bigint") this.integer(value);
    else if (typeof value === "string") this.text(value);
    else if (value instanceof Uint8Array) {
      this.sized([0xc4, 0xc5, 0xc6], value.length);
      this.raw(value);
    } else if (Array.isArray(value)) {
      this.collection(value.length, 0x90, 0xdc);
      value.forEach((item) => this.value(item));
    } else if (typeof value !== "object") {
      throw new TypeError(`a ${typeof value} cannot be sent`);
    } else {
      const fields = Object.entries(value).filter(([, item]) => item !== undefined);
      this.collection(fields.length, 0x80, 0xde);
      for (const [name, item] of fields) {
        this.text(name);
        this.value(item);
      }
    }
  }
}

/**
 * Concatenates bytes.
 * @param {Uint8Array[]} parts
 * @returns {Uint8Array<ArrayBuffer>}
 */
export function joined(parts) {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/**
 * @param {Data} value
 * @returns {Uint8Array<ArrayBuffer>}
 */
export function encode(value) {
  const writer = new Writer();
  writer.value(value);
  return writer.bytes.slice(0, writer.length);
}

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
    return this.bytes.slice(at, at + count);
  }

  /** @param {number} count */
  text(count) {
    return decoder.decode(this.raw(count));
  }

  /**
   * @param {number} count
   * @returns {any[]}
   */
  array(count) {
    if (count > this.bytes.length - this.at) throw new RangeError("a value is cut short");
    return Array.from({ length: count }, () => this.value());
  }

  /**
   * @param {number} count
   * @returns {Record<string, any>}
   */
  map(count) {
    // Without a prototype, `__proto__` is an ordinary name.
    const map = Object.create(null);
    for (let left = count; left > 0; left -= 1) {
      const name = this.value();
      map[name] = this.value();
    }
    return map;
  }

  /** @returns {any} */
  value() {
    const type = this.unsigned(1);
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
    if (type in CONSTANTS) return CONSTANTS[type];
    if (type >= 0xc4 && type <= 0xc6) return this.raw(this.unsigned(2 ** (type - 0xc4)));
    if (type >= 0xca && type <= 0xd3) return this.number(type);
    if (type >= 0xd9 && type <= 0xdb) return this.text(this.unsigned(2 ** (type - 0xd9)));
    if (type === 0xdc || type === 0xdd) return this.array(this.unsigned(2 * (type - 0xdb)));
    if (type === 0xde || type === 0xdf) return this.map(this.unsigned(2 * (type - 0xdd)));
    throw new RangeError(`no value begins with 0x${type.toString(16)}`);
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
      default: return this.unsigned(2 ** (type - 0xcc));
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
