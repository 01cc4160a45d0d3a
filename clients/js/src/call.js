// One request, from the moment it is made until it is answered or given up.

import { encode, joined } from "./msgpack.js";

/** @import { Arguments } from "./wire.js" */

/** Operations that are safe to send any number of times. */
const READS = new Set([
  "get",
  "lease_info",
  "lease_keep_alive",
  "leases",
  "members",
  "ping",
  "range",
  "resolve",
  "status",
  "tokens",
]);
const ARRAY_OF_TWO = Uint8Array.of(0x92);
const ARRAY_OF_THREE = Uint8Array.of(0x93);

export class Call {
  id = 0;
  /** An earlier attempt may have been executed. */
  inDoubt = false;
  /** @type {(ok: Arguments) => void} */
  succeed = () => {};
  /** @type {(error: unknown) => void} */
  fail = () => {};

  /**
   * @param {string} name
   * @param {Arguments} args
   */
  constructor(name, args) {
    this.name = name;
    // Encoded at once: a bad argument fails this call alone, and each retry sends the same bytes.
    this.op = encode({ [name]: args });
    this.isWrite = !READS.has(name);
    /** @type {Promise<Arguments>} */
    this.answer = new Promise((resolve, reject) => {
      this.succeed = resolve;
      this.fail = reject;
    });
  }

  /**
   * The bytes of the request.
   * @param {number} acked the id up to which the node may forget its replies
   */
  request(acked) {
    if (acked === 0) return joined([ARRAY_OF_TWO, encode(this.id), this.op]);
    return joined([ARRAY_OF_THREE, encode(this.id), this.op, encode(acked)]);
  }
}
