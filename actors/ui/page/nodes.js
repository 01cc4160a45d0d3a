// The way to the cluster: a websocket to one node, and to the next one where it ends; and requests over HTTP.

/**
 * @typedef {{code: string, message: string}} Failure
 * @typedef {{
 *   clients: () => string[],
 *   leader: () => string | undefined,
 *   heard: (told: any, isFirst: boolean) => void,
 *   refused: (why: Failure) => void,
 *   lost: () => void,
 * }} Page what the page knows of the cluster, and what it wants to hear
 */

/** A node that says nothing for so long is left for another one. It speaks once a second at least. */
const SILENCE = 2500;
/** Between two nodes that do not answer. */
const PAUSE = 250;

export class Nodes {
  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    /** Where the page came from: a proxy may have put a path before it. */
    this.home = location.host + location.pathname.replace(/\/ui\/.*$/, "");
    /** The node that the page looks through. */
    this.host = this.home;
    this.token = sessionStorage.getItem("token");
  }

  /** @param {string} token */
  show(token) {
    this.token = token;
    sessionStorage.setItem("token", token);
    this.connect();
  }

  connect() {
    const socket = new WebSocket(`${location.protocol.replace("http", "ws")}//${this.host}/ui/live`);
    let isFirst = true;
    let watch = setTimeout(() => leave(), SILENCE);
    const end = () => {
      clearTimeout(watch);
      socket.onclose = socket.onmessage = null;
      socket.close();
    };
    const leave = () => {
      end();
      this.page.lost();
      setTimeout(() => this.moveOn(), PAUSE);
    };
    socket.onopen = () => socket.send(JSON.stringify({ token: this.token || undefined }));
    socket.onclose = leave;
    socket.onmessage = ({ data }) => {
      clearTimeout(watch);
      watch = setTimeout(leave, SILENCE);
      const told = JSON.parse(data);
      if (told.refused) {
        const wants = ["unauthenticated", "permission_denied"].includes(told.refused.code);
        if (wants) end();
        return this.page.refused(told.refused);
      }
      this.page.heard(told, isFirst);
      isFirst = false;
    };
  }

  /** Goes on at the next node. */
  moveOn() {
    const hosts = [...new Set([this.home, ...this.page.clients()])];
    this.host = hosts[(hosts.indexOf(this.host) + 1) % hosts.length];
    this.connect();
  }

  /**
   * Asks the node that is looked through, or the leader.
   * @param {string} path
   * @param {RequestInit & {ofLeader?: boolean}} [wanted]
   * @returns {Promise<Response>}
   */
  async ask(path, { ofLeader = false, ...wanted } = {}) {
    const host = ofLeader ? this.page.leader() : this.host;
    if (!host) throw new Error("There is no leader: nothing can be written now.");
    const headers = this.token ? { authorization: `Bearer ${this.token}` } : undefined;
    try {
      return await fetch(`${location.protocol}//${host}${path}`, { headers, signal: AbortSignal.timeout(15_000), ...wanted });
    } catch {
      throw new Error(`${host} does not answer this browser.`);
    }
  }

  /** The answer's JSON; its message is thrown where it is none of success. @param {Parameters<Nodes["ask"]>} wanted */
  async json(...wanted) {
    const answer = await this.ask(...wanted);
    const told = await answer.json();
    if (!answer.ok) throw new Error(told.message);
    return told;
  }
}
