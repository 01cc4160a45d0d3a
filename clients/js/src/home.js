// Keeps a client with its cluster, although an address may lead to a node of another.
//
// The cluster's name is given, or else it is the name on which the listed nodes agree. It never
// changes. The rules are those of clients/README.md, "Check the cluster".

import { encode } from "./encode.js";
import { KnownStore, OTHER_STORE } from "./known-store.js";
import { withoutCredentials } from "./route.js";
import { link, waitAtMost } from "./waiting.js";

/**
 * @import { AddressBook } from "./address-book.js"
 * @import { Dial, Result, Socket } from "./socket.js"
 */
/** @typedef {{cluster?: string, code?: string, store: number}} Answer A reply to `hello`. */

/** The longest wait for other nodes to report their cluster's name. */
const PATIENCE_MS = 1000;
/** The wait once most listed nodes agree on a name: the rest cannot be the intended cluster. */
const SHORT_PATIENCE_MS = 250;
/** Refusals of `hello` that every other node of the cluster would repeat. */
export const FINAL_CODES = ["unauthenticated", "permission_denied", "bad_request", "unsupported"];

/** A node does not belong to the client's cluster, or that cannot be confirmed. */
export class OtherCluster extends Error {}

export class Home {
  #name;
  #listed;
  #book;
  #store;
  #mostPatienceMs;
  #warn;
  /** @type {Map<string, string>} The name that each address gave last. */
  #named = new Map();
  /** @type {Set<string>} */
  #members = new Set();
  /** The error if the listed nodes disagree. Final: later, only the wrong node might answer. */
  #disagreement = "";
  /** @type {Set<string>} */
  #reported = new Set();

  /**
   * @param {string | undefined} name
   * @param {AddressBook} book
   * @param {number} deadline of a call, in milliseconds
   * @param {(message: string) => void} warn
   */
  constructor(name, book, deadline, warn) {
    if (name !== undefined && !(typeof name === "string" && /^[a-z0-9-]{1,64}$/.test(name))) {
      throw new TypeError("a cluster's name must have 1 to 64 characters from a-z, 0-9 and -");
    }
    this.#name = name;
    this.#listed = [...new Set(book.listed)];
    this.#book = book;
    this.#store = new KnownStore(this.#listed);
    this.#mostPatienceMs = deadline / 2;
    this.#warn = warn;
  }

  /**
   * Whether a node of another cluster answered at this address last time.
   * @param {string} address
   */
  isForeign(address) {
    if (this.#store.isForeign(address)) return true;
    return Boolean(this.#name) && (this.#named.get(address) ?? this.#name) !== this.#name;
  }

  /**
   * Checks the answer to `hello`. Returns the result to act on, or throws `OtherCluster`.
   * @param {Socket} socket
   * @param {Result} result
   * @param {boolean} isNewSession whether `hello` asked for one
   * @param {Dial} dial
   * @param {AbortSignal} signal
   * @returns {Promise<Result>}
   */
  async judge(socket, result, isNewSession, dial, signal) {
    const answer = this.#hear(socket.address, result);
    const { code, store } = answer;
    const objection = (await this.#checkName(socket.address, answer, dial, signal)) ||
      (await this.#checkStore(socket, store, dial, signal));
    if (!objection && !code) this.#book.update(socket, result.ok.members);
    if (!objection) return result;
    // Otherwise a client that keeps trying would fill the other cluster with sessions.
    if (isNewSession && !code) socket.send([{ id: 1, op: encode({ bye: {} }) }]);
    if (this.#disagreement) return { error: { code: "bad_request", message: objection } };
    throw new OtherCluster(objection);
  }

  /**
   * @param {string} address
   * @param {Answer} answer
   * @param {Dial} dial
   * @param {AbortSignal} signal
   */
  async #checkName(address, { cluster, code }, dial, signal) {
    const hasConsequences = !code || code === "session_expired" || FINAL_CODES.includes(code);
    if (!hasConsequences && !(this.#name && cluster)) return "";
    const others = this.#unaccounted().filter((it) => it !== address);
    if (!this.#disagreement) await this.#askAll(others, dial, signal);
    if (!this.#name && !this.#disagreement) this.#settle(cluster);
    return this.#objection(address, cluster);
  }

  /**
   * @param {Socket} socket
   * @param {number} store
   * @param {Dial} dial
   * @param {AbortSignal} signal
   */
  async #checkStore({ address, openingMs }, store, dial, signal) {
    const witnesses = this.#store.witnesses(address, store);
    if (witnesses.length > 0) {
      const limitMs = Math.max(PATIENCE_MS, 3 * openingMs);
      const done = new AbortController();
      const unlink = link(done, signal);
      await waitAtMost(limitMs, new Promise((resolve) => {
        const asking = witnesses.map(async (witness) => {
          this.#hear(witness, await (await dial(witness, done.signal, limitMs)).greet(0));
          if (this.#store.isOwn(address, store)) resolve(true);
        });
        Promise.allSettled(asking).then(resolve);
      }));
      unlink();
      done.abort();
    }
    const objection = this.#store.objection(address, store);
    if (objection === OTHER_STORE) this.#warnOnce(address, objection);
    return objection;
  }

  /**
   * @param {string} address
   * @param {Result} result
   * @returns {Answer}
   */
  #hear(address, { ok, error }) {
    const { cluster, members, store = 0 } = error ?? ok;
    const mayBeOwn = !this.#listed.includes(address) || !this.#name || cluster === this.#name;
    if (mayBeOwn) this.#store.hear(address, store);
    if (cluster) this.#named.set(address, cluster);
    if (!this.#name && Array.isArray(members)) members.forEach((it) => this.#members.add(it));
    return { cluster, code: error?.code, store };
  }

  /** The listed addresses whose cluster must be known before the name is settled. */
  #unaccounted() {
    if (this.#name) return [];
    return this.#listed.filter((it) => !this.#named.has(it) && !this.#members.has(it));
  }

  /**
   * @param {string[]} addresses
   * @param {Dial} dial
   * @param {AbortSignal} signal
   */
  async #askAll(addresses, dial, signal) {
    if (addresses.length === 0) return;
    const beganAt = performance.now();
    const done = new AbortController();
    const unlink = link(done, signal);
    /** @type {Map<string, Promise<unknown>>} */
    const asking = new Map();
    const ask = async (/** @type {string} */ address) => {
      this.#hear(address, await (await dial(address, done.signal)).greet(0));
    };
    for (const address of addresses) {
      asking.set(address, ask(address).catch(() => {}).then(() => asking.delete(address)));
    }
    while (this.#unaccounted().some((address) => asking.has(address))) {
      const leftMs = beganAt + this.#patienceMs() - performance.now();
      if (leftMs <= 0) break;
      await waitAtMost(leftMs, Promise.race(asking.values()));
    }
    unlink();
    done.abort();
    // Requests that were aborted must not decide the cluster's name.
    if (signal.aborted) throw new Error("this client was closed");
  }

  #patienceMs() {
    // At first contact, one silent address must not make `connect` miss its deadline.
    const hasMajority = 2 * this.#unaccounted().length < this.#listed.length;
    return Math.min(hasMajority ? SHORT_PATIENCE_MS : PATIENCE_MS, this.#mostPatienceMs);
  }

  /**
   * Takes the cluster's name from the listed nodes, because a leader's advertised address may lead
   * to another cluster.
   * @param {string | undefined} cluster
   */
  #settle(cluster) {
    const listed = this.#listed.filter((address) => this.#named.has(address));
    const found = [...new Map(listed.map((address) => [this.#named.get(address), address]))];
    if (found.length <= 1) {
      this.#name = found[0]?.[0] ?? cluster;
      return;
    }
    const which = found.map(([name, address]) => `${address} to "${name}"`).join(", and ");
    const advice = "Correct the list, or name the cluster";
    const text = `the endpoints belong to different clusters: ${which}. ${advice}`;
    this.#disagreement = withoutCredentials(text);
  }

  /**
   * Why an answer is not believed, or an empty string.
   * @param {string} address
   * @param {string | undefined} cluster
   */
  #objection(address, cluster) {
    if (!this.#name) return this.#disagreement;
    if (!cluster || cluster === this.#name) return "";
    const reason = `the node belongs to cluster "${cluster}", not to "${this.#name}"`;
    this.#warnOnce(address, reason);
    return reason;
  }

  /**
   * @param {string} address
   * @param {string} reason
   */
  #warnOnce(address, reason) {
    if (this.#reported.has(address)) return;
    this.#reported.add(address);
    this.#warn(withoutCredentials(`${address} is not used: ${reason}`));
  }
}
