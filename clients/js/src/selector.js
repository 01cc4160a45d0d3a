// Chooses the nodes that a session dials, from how earlier attempts ended.

import { dialNearest } from "./dialing.js";
import { OtherCluster } from "./home.js";
import { PATIENCE_MS } from "./socket.js";

/**
 * @import { Route } from "./route.js"
 * @import { Dial, Leader, Relay, Socket } from "./socket.js"
 */

/** The initial time limit of a dial while some nodes are left out and could be tried instead. */
const MIN_DIAL_MS = 500;

/** Leaves out nodes that have just failed. Otherwise the nearest would win every race. */
export class Selector {
  /** @type {Leader | undefined} A leader that only followers can reach. */
  unreachable;
  /** @type {Set<string>} */
  #avoided = new Set();
  /** @type {Leader | undefined} */
  #namedLeader;
  /** @type {string | undefined} */
  #redirectedBy;
  /** @type {Leader | undefined} The leader that the latest connection was meant to reach. */
  #expectedLeader;
  #dialMs = MIN_DIAL_MS;
  /** Whether the latest dial took so long that a redirect could use up the deadline. */
  #isSlow = false;

  /**
   * @param {Route} route
   * @param {boolean | undefined} relay always, never, or when it helps
   */
  constructor(route, relay) {
    this.route = route;
    this.relay = relay;
  }

  /**
   * Opens a connection to the best candidate, if any answers.
   * @param {Dial} dial
   * @param {AbortSignal} signal
   * @param {(address: string, error: unknown) => void} onFailure
   */
  async open(dial, signal, onFailure) {
    const addresses = this.#candidates();
    const limitMs = this.#avoided.size > 0 ? Math.min(this.#dialMs, PATIENCE_MS) : PATIENCE_MS;
    const startedAt = performance.now();
    const socket = await dialNearest(dial, addresses, signal, { limitMs, onFailure });
    if (socket) {
      this.route.current = socket.address;
      this.#isSlow = socket.openingMs > PATIENCE_MS;
      this.#dialMs = Math.max(this.#dialMs, 4 * socket.openingMs);
    } else {
      if (performance.now() - startedAt > limitMs / 2) this.#dialMs = 2 * limitMs;
      this.#onDialFailed(addresses);
    }
    this.#expectedLeader = this.#redirectedBy ? this.#namedLeader : undefined;
    this.#namedLeader = undefined;
    this.#redirectedBy = undefined;
    return socket;
  }

  /** Whether this round has no address left. */
  get haveAllFailed() {
    return this.route.endpoints.every((address) => this.#avoided.has(address));
  }

  #candidates() {
    if (this.haveAllFailed) this.#avoided.clear();
    const preferred = this.route.next();
    if (this.#redirectedBy) return [preferred];
    const addresses = [preferred, ...this.route.others(preferred)];
    const left = addresses.filter((address) => !this.#avoided.has(address));
    return left.length > 0 ? left : [preferred];
  }

  /** @param {string[]} addresses */
  #onDialFailed(addresses) {
    for (const address of addresses) this.#avoided.add(address);
    if (!this.#redirectedBy || this.#namedLeader?.id === this.unreachable?.id) return;
    this.unreachable = this.#namedLeader;
    this.#avoided.delete(this.#redirectedBy);
  }

  /**
   * The arguments of `hello` that ask a follower to relay, or ask only for keepalives.
   * @returns {Relay}
   */
  relayArguments(needsLeader = true) {
    if (this.relay) return { relay: "always" };
    if (this.relay === false || !needsLeader) return { signs: true };
    if (this.#isSlow) return { relay: "always" };
    return { relay: "near", unreachable: this.unreachable?.id };
  }

  /** @param {Socket} socket */
  onWelcome(socket) {
    this.route.book.inUse = socket.address;
    const leader = socket.isFollower ? socket.leader : undefined;
    // Learn this address only from a follower: behind a proxy, it may not lead to the leader.
    if (leader && socket.relay?.relay) this.route.book.addLeader(leader.address);
    this.unreachable = leader?.id === this.unreachable?.id ? leader : undefined;
  }

  /**
   * Prefers the leader that an error names.
   * @param {Leader | null | undefined} leader
   */
  onLeaderNamed(leader) {
    if (!leader?.address) return;
    this.#namedLeader = leader;
    this.route.hint(leader.address);
  }

  /**
   * Notes that a node was of no use. If it has named a leader, only that leader is dialed next.
   * @param {string} address
   * @param {unknown} problem
   */
  onRefused(address, problem) {
    if (problem instanceof OtherCluster) this.#onOtherCluster();
    this.#avoided.add(address);
    if (this.#namedLeader) this.#redirectedBy = address;
  }

  /** Notes that the dialed node is of another cluster, so the expected leader is unreachable. */
  #onOtherCluster() {
    if (!this.#expectedLeader || this.#expectedLeader.id === this.unreachable?.id) return;
    this.unreachable = this.#expectedLeader;
    this.#avoided.clear();
  }

  /** Notes that a node refused the connection. Its limits must not be bypassed via a follower. */
  onTurnedAway() {
    this.#redirectedBy = undefined;
  }

  /** @param {Socket} socket */
  onSilence(socket) {
    this.#avoided.add(socket.address);
    if (!socket.isFollower) this.unreachable = socket.leader;
  }

  /**
   * Makes the session dial this address next, without a pause.
   * @param {string} address
   */
  onMove(address) {
    this.reset();
    this.route.succeeded();
    this.route.hint(address);
  }

  /** Gives every node a new chance, after a connection that has worked. */
  reset() {
    this.#avoided.clear();
    this.#dialMs = MIN_DIAL_MS;
  }
}
