// Writes MessagePack. Allocating a buffer costs more than encoding a request, so values share one.

/** @typedef {null | undefined | boolean | number | bigint | string | Uint8Array | Utf8} Scalar */
/** @typedef {Scalar | Data[] | {[name: string]: Data}} Data */

const encoder = new TextEncoder();
const BUFFER_BYTES = 32 << 10;
/** Up to this length, a loop copies ASCII faster than `TextEncoder` does. */
const SHORT_TEXT = 48;

/**
 * Refuses text that UTF-8 cannot hold. Replacing characters could turn two keys into one.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function utf8(text) {
  if (/\p{Surrogate}/u.test(text)) {
    throw new TypeError("the text has half of a character (a lone surrogate): was it cut?");
  }
  return encoder.encode(text);
}

/**
 * Also recognizes the arrays of another realm, such as a frame or a test runner's sandbox.
 * @param {any} value
 * @returns {value is Uint8Array}
 */
export function isBytes(value) {
  if (!ArrayBuffer.isView(value)) return false;
  return value instanceof Uint8Array || Reflect.get(value, Symbol.toStringTag) === "Uint8Array";
}

/** Text that is sent as bytes. */
export class Utf8 {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

/** Bytes that `take` has returned are never written again. */
export class Writer {
  #bytes = new Uint8Array(0);
  #buffer = this.#bytes.buffer;
  #start = 0;
  #end = 0;

  /** How many bytes were written since the last `take`. */
  get length() {
    return this.#end - this.#start;
  }

  /** @returns {Uint8Array} */
  take() {
    const written = new Uint8Array(this.#buffer, this.#start, this.length);
    this.#start = this.#end;
    // An idle client must not keep the memory of its largest value.
    if (this.#bytes.length > 4 * BUFFER_BYTES) this.#grow(0);
    return written;
  }

  /** @param {number} byte */
  byte(byte) {
    if (this.#end === this.#bytes.length) this.#grow(1);
    this.#bytes[this.#end++] = byte;
  }

  /** @param {Uint8Array} bytes */
  raw(bytes) {
    if (this.#end + bytes.length > this.#bytes.length) this.#grow(bytes.length);
    this.#bytes.set(bytes, this.#end);
    this.#end += bytes.length;
  }

  /** @param {number | bigint} integer */
  integer(integer) {
    const number = Number(integer);
    if (typeof integer === "number" && !Number.isSafeInteger(integer)) {
      throw new TypeError(`${integer} is not a whole number, or is too large to be exact`);
    }
    if (number > 0xffffffff || number < -0x80000000) this.#long(BigInt(integer));
    else if (number >= 0x80) this.#sized(0xcc, number);
    else if (number >= -32) this.byte(number);
    else if (number >= -0x80) this.#fixed(0xd0, 1, number);
    else if (number >= -0x8000) this.#fixed(0xd1, 2, number);
    else this.#fixed(0xd2, 4, number);
  }

  /** @param {Data} value */
  value(value) {
    if (typeof value === "string") this.#text(value, false);
    else if (typeof value === "number" || typeof value === "bigint") this.integer(value);
    else if (value === null || value === undefined) this.byte(0xc0);
    else if (typeof value === "boolean") this.byte(value ? 0xc3 : 0xc2);
    else if (typeof value !== "object") throw new TypeError(`a ${typeof value} cannot be sent`);
    else if (value instanceof Utf8) this.#text(value.text, true);
    else if (isBytes(value)) {
      this.#sized(0xc4, value.length);
      this.raw(value);
    } else if (Array.isArray(value)) {
      this.#collection(value.length, 0x90, 0xdc);
      for (const item of value) this.value(item);
    } else {
      this.#map(value);
    }
  }

  /** @param {number} count how many more bytes must fit */
  #grow(count) {
    const written = this.#bytes.subarray(this.#start, this.#end);
    this.#bytes = new Uint8Array(2 * written.length + count + BUFFER_BYTES);
    this.#buffer = this.#bytes.buffer;
    this.#bytes.set(written);
    this.#start = 0;
    this.#end = written.length;
  }

  /**
   * @param {number} type
   * @param {number} width in bytes
   * @param {number} number
   */
  #fixed(type, width, number) {
    this.byte(type);
    for (let shift = 8 * (width - 1); shift >= 0; shift -= 8) this.byte(number >> shift);
  }

  /**
   * @param {number} type the type byte for 8 bits; those for 16 and 32 bits follow it
   * @param {number} number
   */
  #sized(type, number) {
    if (number < 0x100) this.#fixed(type, 1, number);
    else if (number < 0x10000) this.#fixed(type + 1, 2, number);
    else this.#fixed(type + 2, 4, number);
  }

  /** @param {bigint} number */
  #long(number) {
    if (number >= 2n ** 64n || number < -(2n ** 63n)) {
      throw new RangeError(`${number} has more than 64 bits`);
    }
    this.byte(number < 0 ? 0xd3 : 0xcf);
    for (let shift = 56n; shift >= 0; shift -= 8n) this.byte(Number((number >> shift) & 0xffn));
  }

  /**
   * @param {string} text
   * @param {boolean} isBinary
   */
  #text(text, isBinary) {
    const before = this.length;
    this.#textLength(text.length, isBinary);
    if (this.#ascii(text)) return;
    this.#end = this.#start + before;
    const bytes = utf8(text);
    this.#textLength(bytes.length, isBinary);
    this.raw(bytes);
  }

  /**
   * @param {number} length
   * @param {boolean} isBinary
   */
  #textLength(length, isBinary) {
    if (!isBinary && length < 32) this.byte(0xa0 | length);
    else this.#sized(isBinary ? 0xc4 : 0xd9, length);
  }

  /**
   * Writes one byte per character, and returns whether the text was all ASCII.
   * @param {string} text
   */
  #ascii(text) {
    const { length } = text;
    if (this.#end + length > this.#bytes.length) this.#grow(length);
    const bytes = this.#bytes;
    const at = this.#end;
    this.#end += length;
    if (length > SHORT_TEXT) {
      return encoder.encodeInto(text, new Uint8Array(this.#buffer, at, length)).read === length;
    }
    for (let index = 0; index < length; index += 1) {
      const code = text.charCodeAt(index);
      if (code >= 0x80) return false;
      bytes[at + index] = code;
    }
    return true;
  }

  /**
   * @param {number} count
   * @param {number} short the type byte for fewer than 16 items
   * @param {number} long the type byte for a count of 16 bits
   */
  #collection(count, short, long) {
    if (count < 16) this.byte(short | count);
    else if (count < 0x10000) this.#fixed(long, 2, count);
    else this.#fixed(long + 1, 4, count);
  }

  /** @param {{[name: string]: Data}} map */
  #map(map) {
    const names = Object.keys(map).filter((name) => map[name] !== undefined);
    this.#collection(names.length, 0x80, 0xde);
    for (const name of names) {
      this.#text(name, false);
      this.value(map[name]);
    }
  }
}

/**
 * Unset while in use: encoding may throw halfway, or a value's getter may call `encode`.
 * @type {Writer | undefined}
 */
let idleWriter;

/**
 * @param {Data} value
 * @param {string} [name] wraps the value in a map with this one field
 * @returns {Uint8Array}
 */
export function encode(value, name) {
  const writer = idleWriter ?? new Writer();
  idleWriter = undefined;
  if (name !== undefined) {
    writer.byte(0x81);
    writer.value(name);
  }
  writer.value(value);
  idleWriter = writer;
  return writer.take();
}
