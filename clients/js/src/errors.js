// The ways in which a call fails: it was certainly not executed, or its outcome is unknown.

/**
 * @typedef {object} Failure An error as a node sends it.
 * @property {string} code
 * @property {string} message
 * @property {{id: number, address: string}} [leader]
 * @property {number} [revision]
 */
/** @typedef {"spend" | "spend otherwise" | "transaction" | "lock"} Form */

const OUT_OF_SPACE = "out of space: ";
/** A refusal's words that hold only for the last attempt. An earlier one may have been executed. */
const ALL_CLEAR = /[:.] [Nn]othing was done(, retry [^;]*)?/g;
const TEMPORARY_CODES = [
  "no_leader",
  "not_leader",
  "overloaded",
  "session_expired",
  "timeout",
  "unreachable",
];
const FINAL_CODES = [
  "bad_request",
  "compacted",
  "not_found",
  "permission_denied",
  "too_large",
  "unauthenticated",
  "unsupported",
];

/** A request to the cluster did not succeed. */
export class QuorateError extends Error {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = new.target.name;
  }
}

/** The request was not executed, and never will be. */
export class NotExecuted extends QuorateError {
  /**
   * @param {string} code such as `permission_denied`; docs/reference/protocol.md lists the codes
   * @param {string} message
   */
  constructor(code, message) {
    super(`${code}: ${message}`);
    this.code = code;
  }

  /** Whether the same call may succeed a moment later. A retry is always safe. */
  get mayRetry() {
    return TEMPORARY_CODES.includes(this.code);
  }
}

/** The requested revision is no longer kept. */
export class Compacted extends NotExecuted {
  /**
   * @param {string} message
   * @param {number} revision the oldest revision that is kept
   */
  constructor(message, revision) {
    super("compacted", message);
    this.revision = revision;
  }
}

/** The claim that a request names has ended. Items report this as `Lost`. */
export class ClaimGone extends NotExecuted {}

/** A write was sent, and was executed once or not at all. `Client.resolve` finds out which. */
export class Unknown extends QuorateError {
  /**
   * @param {number} session
   * @param {number} id
   * @param {string} reason
   */
  constructor(session, id, reason) {
    super(`outcome unknown (session ${session}, id ${id}): ${reason.replace(ALL_CLEAR, "")}`);
    this.session = session;
    this.id = id;
    /** @type {Form | undefined} How `resolve` reads the answer to a transaction. */
    this.form = undefined;
  }
}

/**
 * A lease or a lock is no longer held: it was not renewed in time, or it was revoked. A write that
 * was sent before the loss may have been executed.
 */
export class Lost extends QuorateError {}

/** A mistake on this machine, such as a missing file. Trying another node would not help. */
export class SetupError extends Error {}

/**
 * What an error means for a write that was sent once (docs/reference/protocol.md, section 3).
 * @param {string} code
 * @param {string} [message]
 */
export function outcome(code, message = "") {
  if (code === "overloaded" && message.startsWith(OUT_OF_SPACE)) return "not executed";
  if (["not_leader", "no_leader", "overloaded"].includes(code)) return "again";
  if (["unknown_outcome", "timeout"].includes(code)) return "again in doubt";
  if (code === "session_expired") return "expired";
  // A code of a later version may mean anything.
  return FINAL_CODES.includes(code) ? "not executed" : "unknown";
}

/** @param {Failure} failure */
export function errorFrom({ code, message, revision }) {
  if (code === "compacted" && revision !== undefined) return new Compacted(message, revision);
  if (code === "not_found" && revision !== undefined) return new ClaimGone(code, message);
  return new NotExecuted(code, message);
}

export function closedError() {
  return new NotExecuted("closed", "this client was closed");
}

/**
 * Replaces `Unknown` for a write that the client undoes, or that is harmless by itself. A program
 * that resolved such a write would draw the wrong conclusion.
 * @param {unknown} error
 * @param {{state: string}} client
 * @param {string} consequence such as "no item was taken"
 */
export function withoutDoubt(error, client, consequence) {
  if (!(error instanceof Unknown)) return error;
  if (client.state === "closed") return error.cause ?? closedError();
  return error.cause ?? new NotExecuted("unreachable", `no answer: ${consequence}`);
}

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
export function hasCode(error, ...codes) {
  return error instanceof NotExecuted && codes.includes(error.code);
}

/** @param {unknown} error */
export function isOutOfSpace(error) {
  return error instanceof NotExecuted && error.message.startsWith(`overloaded: ${OUT_OF_SPACE}`);
}

/**
 * Whether an outage explains the error, so that work which is safe to repeat may try again.
 * @param {unknown} error
 */
export function isTemporary(error) {
  return error instanceof Unknown || hasCode(error, ...TEMPORARY_CODES);
}

/**
 * Refuses unknown options: a misspelt one would silently change what a call does.
 * @param {object} options
 * @param {string[]} known
 */
export function checkOptions(options, known) {
  const isObject = typeof options === "object" && options !== null;
  // A signal, a promise or a `Txn` in the place of the options has no fields of its own to refuse.
  if (!isObject || !(isPlain(options) || known.some((name) => name in options))) {
    throw new TypeError(`options must be an object with any of: ${known.join(", ")}`);
  }
  for (const name in options) {
    if (known.includes(name) || !Object.hasOwn(options, name)) continue;
    throw new TypeError(`unknown option ${name}: the options are ${known.join(", ")}`);
  }
}

/**
 * Also recognizes the objects of another realm.
 * @param {object} object
 */
function isPlain(object) {
  const prototype = Object.getPrototypeOf(object);
  return !prototype || !Object.getPrototypeOf(prototype);
}

/**
 * Refuses options that are present, but not whole numbers. An `undefined` or NaN would silently
 * drop an expiry or a revision.
 * @param {Record<string, unknown>} options
 * @param {string[]} names
 */
export function checkNumbers(options, ...names) {
  for (const name of names) {
    const value = options[name];
    if (!(name in options) || Number.isInteger(value) || typeof value === "bigint") continue;
    const found = typeof value === "number" ? value : value === null ? "null" : typeof value;
    throw new TypeError(`${name} must be a whole number, not ${found}`);
  }
}
