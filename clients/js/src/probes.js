// Asks other nodes, over short connections, whether a session should leave its node.

import { dialNearest, isFar, isNearer } from "./dialing.js";
import { encode } from "./encode.js";
import { sleep } from "./waiting.js";

/**
 * @import { Scout } from "./scout.js"
 * @import { Selector } from "./selector.js"
 * @import { Dial, Socket } from "./socket.js"
 */

/** The pause between asking other nodes for a new leader, while the session's node is silent. */
const PROBE_MS = 150;
const MIN_RETURN_MS = 2000;
/** The pause between searches for a nearer node doubles up to this. */
const MAX_RETURN_MS = 30_000;

/** The probes for one connection. A probe that fails is repeated later. */
export class Probes {
  #current;
  #selector;
  #scout;
  #dial;
  #signal;
  #turn = 0;
  #nextQuestionAt = 0;

  /**
   * @param {Socket} current
   * @param {Selector} selector
   * @param {Scout} scout
   * @param {Dial} dial
   * @param {AbortSignal} signal aborted when the connection ends
   */
  constructor(current, selector, scout, dial, signal) {
    this.#current = current;
    this.#selector = selector;
    this.#scout = scout;
    this.#dial = dial;
    this.#signal = signal;
  }

  /** The address of a node that knows a new leader. Only one such probe runs at a time. */
  async findNewLeader() {
    if (performance.now() < this.#nextQuestionAt) return undefined;
    this.#nextQuestionAt = Infinity;
    const current = this.#current;
    const others = this.#selector.route.others(current.address);
    let hasAnswered = false;
    this.#turn = (this.#turn + 1) % Math.max(others.length, 1);
    const addresses = [...others.slice(this.#turn), ...others.slice(0, this.#turn)];
    const address = await this.#probe(addresses, async (socket) => {
      await socket.hello(0);
      hasAnswered = true;
      const isKnown = [undefined, current.node, current.leader?.id].includes(socket.leader?.id);
      return !isKnown && socket.hasStore(current.store);
    });
    if (!hasAnswered && !this.#signal.aborted) await this.#scout.search();
    this.#nextQuestionAt = performance.now() + PROBE_MS;
    return address;
  }

  /** Yields the address of a nearer node that would serve, or of a leader that is back. */
  async *betterNodes() {
    let pauseMs = MIN_RETURN_MS;
    while (!this.#signal.aborted && this.#selector.relay !== false) {
      await sleep(pauseMs, this.#signal);
      pauseMs = Math.min(2 * pauseMs, MAX_RETURN_MS);
      const address = (await this.#tryNearerNode()) ?? (await this.#tryUnreachableLeader());
      if (address) yield address;
    }
  }

  async #tryNearerNode() {
    const current = this.#current;
    const others = this.#selector.route.others(current.address);
    if (others.length === 0 || !isFar(current)) return undefined;
    return this.#probe([current.address, ...others], async (socket) => {
      if (socket.address === current.address) {
        // The first dial may have been slow only because the machine was busy.
        current.openingMs = Math.min(current.openingMs, socket.openingMs);
      }
      return isNearer(socket, current) && this.#wouldServe(socket);
    });
  }

  async #tryUnreachableLeader() {
    const leader = this.#selector.unreachable;
    if (!leader || !this.#current.relay?.unreachable) return undefined;
    const address = await this.#probe([leader.address], (socket) => this.#wouldServe(socket));
    if (address) this.#selector.unreachable = undefined;
    return address;
  }

  /** @param {Socket} socket */
  async #wouldServe(socket) {
    const { error } = await socket.hello(0, this.#selector.relayArguments());
    if (error || !socket.hasStore(this.#current.store)) return false;
    // A follower may accept that hello without relaying. It then lacks the leader's status.
    socket.send([{ id: 1, op: encode({ status: {} }) }]);
    return (await socket.firstReply())?.[1].ok?.role === "leader";
  }

  /**
   * Returns the nearest of the addresses, if its node passes the test.
   * @param {string[]} addresses
   * @param {(socket: Socket) => Promise<boolean>} test
   */
  async #probe(addresses, test) {
    if (addresses.length === 0) return undefined;
    /** @type {Dial} */
    const dialPatiently = (address, signal, limitMs) => this.#dial(address, signal, limitMs, true);
    const socket = await dialNearest(dialPatiently, addresses, this.#signal);
    if (!socket) return undefined;
    const hasPassed = await test(socket).catch(() => false);
    socket.close();
    return hasPassed && !this.#signal.aborted ? socket.address : undefined;
  }
}
