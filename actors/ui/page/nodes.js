// The connection to the cluster: HTTP requests, and a websocket that fails over between nodes.

/**
 * @typedef {{code: string, message: string}} Failure
 * @typedef {{ clients: () => string[], leader: () => string | undefined, onUpdate: (body: any,
 *   isFirst: boolean) => void, onRefusal: (why: Failure) => void, onDisconnect: () => void, }} Page
 *   the addresses that the page knows, and its callbacks
 */

/** How long a node may be silent before the page tries another. Nodes send once a second. */
const SILENCE = 2500;
/** The pause before the next node is tried. */
const PAUSE = 250;

/** A request got no answer, so it may or may not have been executed. */
export class NoAnswer extends Error {}

export class Nodes {
  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    /** The address that served the page, including a proxy's path prefix. */
    this.firstHost = location.host + location.pathname.replace(/\/ui\/.*$/, "");
    /** The node that the page is connected to. */
    this.host = this.firstHost;
    this.token = sessionStorage.getItem("token");
  }

  /** @param {string} token */
  setToken(token) {
    this.token = token;
    sessionStorage.setItem("token", token);
    this.connect();
  }

  connect() {
    const socket = new WebSocket(
      `${location.protocol.replace("http", "ws")}//${this.host}/ui/live`,
    );
    let isFirst = true;
    let watch = setTimeout(() => leave(), SILENCE);
    const end = () => {
      clearTimeout(watch);
      socket.onclose = socket.onmessage = null;
      socket.close();
    };
    const leave = () => {
      end();
      this.page.onDisconnect();
      setTimeout(() => this.connectToNext(), PAUSE);
    };
    socket.onopen = () => socket.send(JSON.stringify({ token: this.token || undefined }));
    socket.onclose = leave;
    socket.onmessage = ({ data }) => {
      clearTimeout(watch);
      watch = setTimeout(leave, SILENCE);
      const body = JSON.parse(data);
      if (body.refused) {
        const needsToken = ["unauthenticated", "permission_denied"].includes(body.refused.code);
        if (needsToken) end();
        return this.page.onRefusal(body.refused);
      }
      this.page.onUpdate(body, isFirst);
      isFirst = false;
    };
  }

  /** Connects to the next member in turn. */
  connectToNext() {
    const hosts = [...new Set([this.firstHost, ...this.page.clients()])];
    this.host = hosts[(hosts.indexOf(this.host) + 1) % hosts.length];
    this.connect();
  }

  /**
   * Sends an HTTP request to the connected node, or to the leader.
   * @param {string} path
   * @param {RequestInit & {toLeader?: boolean}} [request]
   * @returns {Promise<Response>}
   */
  async ask(path, { toLeader = false, ...request } = {}) {
    const host = toLeader ? this.page.leader() : this.host;
    if (!host) throw new Error("There is no leader: nothing can be written now.");
    const headers = this.token ? { authorization: `Bearer ${this.token}` } : undefined;
    try {
      return await fetch(`${location.protocol}//${host}${path}`, {
        headers,
        signal: AbortSignal.timeout(15_000),
        ...request,
      });
    } catch {
      throw new NoAnswer(`${host} does not answer this browser.`);
    }
  }

  /**
   * Returns the response's JSON. Throws its message if the request failed.
   * @param {Parameters<Nodes["ask"]>} request
   */
  async json(...request) {
    const answer = await this.ask(...request);
    const body = await answer.json();
    if (!answer.ok) throw new Error(body.message);
    return body;
  }
}
