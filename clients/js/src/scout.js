// Finds out which learned addresses lead to members, once all other addresses have failed.
//
// It uses its own connections. So an address that never answers does not delay the session or the
// watches, and they never see replies from a node of another cluster.

import { sleep, waitAtMost } from "./waiting.js";

/**
 * @import { AddressBook } from "./address-book.js"
 * @import { Dialer, Socket } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */

/** How long a search waits for its first member. Later answers count in a later round. */
const MOMENT_MS = 100;
/** The pause before an address is asked again. */
const REST_MS = 500;
/** The age at which the list of members is asked for again. */
const REFRESH_MS = 30_000;

export class Scout {
  /** @type {string | undefined} Why a learned address refused. Reported, but never acted on. */
  refusal;
  #book;
  #dialer;
  #closed;
  /** @type {Set<string>} */
  #asking = new Set();

  /**
   * @param {AddressBook} book
   * @param {Dialer} dialer
   * @param {AbortSignal} closed
   */
  constructor(book, dialer, closed) {
    this.#book = book;
    this.#dialer = dialer;
    this.#closed = closed;
  }

  /** Asks each learned address that was not just asked, and waits a moment for a member. */
  async search() {
    const addresses = this.#book.spare().filter((address) => !this.#asking.has(address));
    if (addresses.length === 0 || this.#closed.aborted) return;
    await waitAtMost(MOMENT_MS, new Promise((resolve) => {
      const answers = addresses.map(async (address) => (await this.#ask(address)) && resolve(true));
      Promise.all(answers).then(resolve);
    }));
  }

  /**
   * Refreshes the member list while a connection lasts, since members join and leave.
   * @param {Socket} socket
   * @param {() => Promise<Arguments>} ask
   * @param {AbortSignal} signal aborted when the connection ends
   */
  async refresh(socket, ask, signal) {
    this.refusal = undefined;
    while (this.#book.learns && !signal.aborted && !this.#closed.aborted) {
      const leftMs = this.#book.updatedAt + REFRESH_MS - performance.now();
      if (leftMs > 0) {
        await sleep(leftMs, signal);
        continue;
      }
      const rows = await ask().then(({ members }) => members, () => undefined);
      if (signal.aborted) return;
      if (Array.isArray(rows)) this.#book.update(socket, rows.map((row) => row?.client));
      this.#book.updatedAt = performance.now();
    }
  }

  /** @param {string} address */
  async #ask(address) {
    this.#asking.add(address);
    const isMember = await this.#isMember(address).catch(() => false);
    this.#book.confirm(address, isMember);
    sleep(REST_MS, this.#closed).then(() => this.#asking.delete(address));
    return isMember;
  }

  /** @param {string} address */
  async #isMember(address) {
    const dial = await this.#dialer(this.#closed);
    const socket = await dial(address, this.#closed, undefined, true);
    const { error } = await socket.hello(0).finally(() => socket.close());
    if (error) this.refusal = `${address}: ${error.code}: ${error.message}`;
    return !error;
  }
}
