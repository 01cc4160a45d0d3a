// The connection to the playground's own process, which answers even when no node runs. Without
// it, for example through a tunnel to one node, commands go through that node.

import { NoAnswer } from "./nodes.js";

/** @typedef {{said: string, ok: boolean}} Reply */
/**
 * @typedef {{rate: number, acknowledged: number, lost: number, doubled: number, reads: number,
 *   stale: number, outage_ms?: number | null, last_outage_ms?: number | null,
 *   longest_outage_ms?: number | null, faults: import("./faults.js").Faults}} Playground
 */

/** The pause before a node is asked for the address again, in milliseconds. */
const RETRY = 3000;

export class Remote {
  /** @param {import("./nodes.js").Nodes} nodes */
  constructor(nodes) {
    this.nodes = nodes;
    /** Set while it is open. @type {WebSocket | undefined} */
    this.socket = undefined;
    /** The last state that the socket delivered. @type {Playground | undefined} */
    this.state = undefined;
    /** @type {{resolve: (reply: Reply) => void, reject: (error: Error) => void}[]} */
    this.waiting = [];
    this.wasClosed = false;
    this.nextTry = 0;
    /** An address that has not worked is not tried again. */
    this.triedUrl = "";
  }

  /** Connects, unless that has been done or tried recently. */
  async connect() {
    if (this.socket || performance.now() < this.nextTry) return;
    this.nextTry = performance.now() + RETRY;
    const reply = await this.sendThroughNode("remote").catch(() => undefined);
    if (!reply?.ok || this.socket || reply.said === this.triedUrl) return;
    this.triedUrl = reply.said;
    this.wasClosed = false;
    this.state = undefined;
    const socket = new WebSocket(reply.said);
    socket.onopen = () => {
      this.socket = socket;
      socket.onclose = () => this.onClose();
    };
    socket.onmessage = ({ data }) => {
      const { state, ...answer } = JSON.parse(data);
      this.state = state;
      if ("said" in answer) this.waiting.shift()?.resolve(answer);
    };
  }

  onClose() {
    this.socket = undefined;
    this.triedUrl = "";
    this.wasClosed = true;
    for (const { reject } of this.waiting.splice(0))
      reject(new NoAnswer("The playground does not answer."));
  }

  /** @param {string} command @returns {Promise<Reply>} */
  send(command) {
    if (!this.socket) return this.sendThroughNode(command);
    this.socket.send(command);
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject });
    });
  }

  /** @param {string} command @returns {Promise<Reply>} */
  sendThroughNode(command) {
    return this.nodes.json("/ui/do", { method: "POST", body: command });
  }
}
