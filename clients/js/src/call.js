// One request, from the moment it is made until it is answered or cancelled.

import { encode } from "./encode.js";

/**
 * @import { SharedDeadline } from "./deadlines.js"
 * @import { Moment } from "./platform.js"
 * @import { Arguments } from "./wire.js"
 */

/** Operations that are safe to send any number of times. */
const READS = new Set([
  "get",
  "lease_info",
  "lease_keep_alive",
  "leases",
  "members",
  "ping",
  "queue_items",
  "queues",
  "range",
  "resolve",
  "status",
  "tokens",
  "ttl",
  "unwatch",
  "wait",
]);
/** Sessions keep no record of these, so `resolve` would wrongly report them as not executed. */
export const OPERATOR_COMMANDS = new Set([
  "add_member",
  "move_member",
  "promote_member",
  "remove_member",
  "snapshot",
  "transfer_leadership",
]);
const ignore = () => {};

export class Call {
  id = 0;
  /** How often it was sent to a node. */
  attempts = 0;
  /** An earlier attempt may have been executed. */
  inDoubt = false;
  /** Later writes are not sent until this read is answered. */
  isBarrier = false;
  /** A node has refused the token once, and the call has been tried with the current one. */
  wasUnauthenticated = false;
  /** It was open when a connection ended. */
  wasInterrupted = false;
  /** Its caller has a result or an error. The node may still owe a reply. */
  hasEnded = false;
  /** It has ended as `Unknown`, and the program may ask for its outcome. */
  isResolvable = false;
  /** @type {{minRevision: number, retries: number} | undefined} Set for a stale read. */
  stale;
  /** @type {Moment | undefined} When the latest attempt was sent. */
  sentAt;
  /** @type {SharedDeadline | undefined} */
  deadline;
  deadlineIndex = 0;
  /** @type {(() => Error | undefined) | undefined} Why this write may no longer be sent. */
  guard;
  stopListening = ignore;
  /** @type {(ok: Arguments) => void} Runs before the next reply is handled. */
  onResult = ignore;
  /** @type {PromiseWithResolvers<Arguments>} */
  #outcome = Promise.withResolvers();

  /**
   * @param {string} name
   * @param {Arguments} args
   */
  constructor(name, args) {
    this.name = name;
    // Encoded at once: a bad argument fails this call alone, and each retry sends the same bytes.
    /** @type {Uint8Array} */
    this.op = encode(args, name);
    this.isWrite = !READS.has(name);
    this.isRenewal = name === "lease_keep_alive";
    /** @type {Promise<Arguments>} */
    this.answer = this.#outcome.promise;
  }

  /** Whether it renews the session. Other reads do not. */
  get keepsSessionAlive() {
    return this.isWrite || this.name === "ping";
  }

  /** @param {Arguments} ok */
  succeed(ok) {
    this.#finish();
    this.#outcome.resolve(ok);
    this.onResult(ok);
  }

  /** @param {unknown} error */
  fail(error) {
    this.#finish();
    this.#outcome.reject(error);
  }

  #finish() {
    this.hasEnded = true;
    this.deadline?.remove(this);
    this.stopListening();
  }
}
