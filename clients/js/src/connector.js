// Opens the connections of one client, with its token and its certificates.

import { SetupError } from "./errors.js";
import { FirstDials } from "./first-dials.js";
import { webSocketOpener } from "./platform.js";
import { refusalAt } from "./refusal.js";
import { withoutCredentials } from "./route.js";
import { SlowDials } from "./slow-dials.js";
import { PATIENCE_MS, Socket } from "./socket.js";

/**
 * @import { Home } from "./home.js"
 * @import { Security } from "./settings.js"
 * @import { Dial, Judge } from "./socket.js"
 * @import { Tokens } from "./tokens.js"
 */

export class Connector {
  #security;
  #tokens;
  #home;
  #firstDials;
  #slowDials = new SlowDials();
  #hasMadeWebSocket = false;

  /**
   * @param {Security} security
   * @param {Tokens} tokens
   * @param {Home} home
   * @param {string[]} listed
   */
  constructor(security, tokens, home, listed) {
    this.#security = security;
    this.#tokens = tokens;
    this.#home = home;
    this.#firstDials = new FirstDials(listed);
  }

  /**
   * Reads the token and the certificates in advance, so that a dial's duration depends only on the
   * node.
   * @param {AbortSignal} stop
   * @returns {Promise<Dial>}
   */
  async prepare(stop) {
    await this.#tokens.read(stop);
    const open = await webSocketOpener(await this.#security.certificates());
    /** @type {Judge} */
    const judge = async (socket, result, isNew) => {
      // The token may have been replaced and revoked since it was read.
      if (result.error?.code === "unauthenticated") await this.#tokens.poll(stop);
      return this.#home.judge(socket, result, isNew, dial, stop);
    };
    /** @type {Dial} */
    const dial = async (address, signal, limitMs = PATIENCE_MS, isPatient = false) => {
      signal.throwIfAborted();
      const url = `${this.#security.encrypted ? "wss" : "ws"}://${address}/v1/session`;
      const attempt = async (/** @type {AbortSignal} */ until) => {
        const socket = new Socket(this.#makeWebSocket(open, url), address, this.#tokens, judge);
        return this.#slowDials.opened(socket, limitMs, until, stop).catch(async (error) => {
          throw (socket.mayBeRefused && (await refusalAt(url, limitMs, until))) || error;
        });
      };
      if (isPatient) return this.#firstDials.observe(address, attempt(signal));
      return this.#firstDials.open(address, attempt, signal, stop);
    };
    return dial;
  }

  /**
   * @param {(url: string) => unknown} open throws before it has used the network, or not at all
   * @param {string} url
   */
  #makeWebSocket(open, url) {
    try {
      const webSocket = open(url);
      this.#hasMadeWebSocket = true;
      return webSocket;
    } catch (error) {
      // Settings that have worked may fail for a moment, while a certificate is being replaced.
      if (this.#hasMadeWebSocket && !(error instanceof TypeError)) throw error;
      throw new SetupError(withoutCredentials(`no websocket can be made here: ${error}`));
    }
  }
}
