// Which node to connect to next, and when.

/** @import { AddressBook } from "./address-book.js" */

const MIN_PAUSE_MS = 20;
const MAX_PAUSE_MS = 500;
/** An optional scheme, a host, a port, and the path below which a proxy may serve the node. */
const ADDRESS = /^(?:(?:http|ws)s?:\/\/)?([^/\s]+):(\d{1,5})((?:\/[^/\s]+)*)\/?$/;

/**
 * Parses a list of addresses, so that a mistake is reported before any connection is made.
 * @param {string | Iterable<string>} endpoints
 */
export function addresses(endpoints) {
  if (!endpoints?.[Symbol.iterator]) {
    throw new TypeError("the first argument must be host:port, or undefined for the default");
  }
  const list = typeof endpoints === "string" ? endpoints.split(",") : [...endpoints];
  const words = list.map((word) => word.trim()).filter(Boolean);
  if (words.length === 0) throw new TypeError("no address was given: write host:port");
  return {
    found: words.map(parseAddress),
    encrypted: words.some((word) => /^(https|wss):/.test(word)),
  };
}

/** @param {string} word */
function parseAddress(word) {
  const [, host, port, path] = ADDRESS.exec(withDefaultPort(word)) ?? [];
  const address = `${host}:${port}${path}`;
  if (host && Number(port) >= 1 && isUrl(`ws://${address}`)) return address;
  const ipv6 = word.includes("::") ? ", or [host]:port for IPv6" : "";
  throw new TypeError(`"${withoutSecrets(word)}" is not an address: write host:port${ipv6}`);
}

/**
 * Adds the scheme's port to a URL that has none, such as `location.origin` behind a proxy.
 * @param {string} word
 */
function withDefaultPort(word) {
  const portless = /^(?:http|ws)(s?):\/\/(?:[^/:@?#]+|\[[^/]+\])(?=\/|$)/;
  return word.replace(portless, (start, secure) => `${start}:${secure ? 443 : 80}`);
}

/** @param {string} text */
function isUrl(text) {
  try {
    return Boolean(new URL(text));
  } catch {
    return false;
  }
}

/**
 * Like `withoutCredentials`, but also hides long words, which may be misplaced tokens.
 * @param {string} text
 */
export function withoutSecrets(text) {
  return withoutCredentials(text).replace(/[\w+=-]{24,}/g, "[hidden]");
}

/**
 * Hides the parts of URLs in which people put secrets.
 * @param {string} text
 */
export function withoutCredentials(text) {
  return text.replace(/[^\s/]+@/g, "[hidden]@").replace(/\?\S+/g, "?[hidden]");
}

/**
 * The addresses of a cluster, and the order in which they are tried.
 *
 * After an unreachable node, the next one is tried at once. So is a leader that a node names.
 * When all have been tried, there is a pause that grows with each round.
 */
export class Route {
  /** @type {string | undefined} The address that was chosen last. */
  current;
  /** @type {string | undefined} */
  #hint;
  #nextIndex = 0;
  #pauses = 0;
  /** @type {Set<string>} */
  #tried = new Set();
  /** @type {Set<string>} */
  #followedHints = new Set();
  #isForeign;

  /**
   * @param {AddressBook} book
   * @param {(address: string) => boolean} [isForeign] whether it leads to another cluster
   */
  constructor(book, isForeign = () => false) {
    this.#isForeign = isForeign;
    this.book = book;
  }

  /** The addresses that may be dialed now. */
  get endpoints() {
    return this.book.usable();
  }

  /** Forgets earlier failures. */
  succeeded() {
    this.#pauses = 0;
    // This runs for each reply, and clearing allocates even if a set is empty.
    if (this.#followedHints.size > 0) this.#followedHints.clear();
    if (this.#tried.size > 0) this.#tried.clear();
  }

  /**
   * Makes an address that a node has named the next one to try, and remembers it.
   * @param {string} address
   */
  hint(address) {
    this.book.addLeader(address);
    this.prefer(address);
  }

  /**
   * Makes an address the next one to try.
   * @param {string | undefined} address
   */
  prefer(address) {
    this.#hint = address ?? this.#hint;
  }

  /**
   * Puts an address that has just failed after all others.
   * @param {string} address
   */
  postpone(address) {
    this.#tried.add(address);
    this.#nextIndex = this.endpoints.indexOf(address) + 1;
  }

  /**
   * The other addresses to dial in a race with this one. Nodes of another cluster are left out,
   * because a near one would always win.
   * @param {string} address
   */
  others(address) {
    return this.endpoints.filter((other) => other !== address && !this.#isForeign(other));
  }

  /**
   * How long to wait before the next address is tried, in milliseconds.
   * @param {boolean} wasUnreachable whether the last address gave no connection
   */
  pause(wasUnreachable) {
    if (this.#hint && !this.#followedHints.has(this.#hint)) {
      this.#followedHints.add(this.#hint);
      return 0;
    }
    if (wasUnreachable && this.endpoints.some((address) => !this.#tried.has(address))) return 0;
    return this.backOff();
  }

  /** The next pause in milliseconds. It is partly random, so that clients spread out. */
  backOff() {
    this.#tried.clear();
    const longest = Math.min(MIN_PAUSE_MS * 2 ** this.#pauses, MAX_PAUSE_MS);
    this.#pauses = Math.min(this.#pauses + 1, 16);
    return longest * (0.5 + Math.random() / 2);
  }

  /** The address to try now. */
  next() {
    const address = this.#hint ?? this.#nextInTurn();
    this.#hint = undefined;
    this.#tried.add(address);
    this.current = address;
    return address;
  }

  #nextInTurn() {
    const all = this.endpoints;
    const order = [...all.slice(this.#nextIndex), ...all.slice(0, this.#nextIndex)];
    const address = order.find((other) => !this.#tried.has(other)) ?? order[0];
    this.#nextIndex = (all.indexOf(address) + 1) % all.length;
    return address;
  }
}
