// The websocket to one node, and what that node has reported over it.

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {{code: string, message: string, members?: Scene["members"]}} Failure */

// Times are counted in ticks, so that a busy or sleeping browser does not blame the node.
/** The length of a tick, in milliseconds. */
export const TICK = 250;
/** After this many ticks without a message, the state is out of date. */
const STALE = 4;
/** How many ticks a node may take for its first message. */
const FIRST_MESSAGE = 8;
/** After this many ticks without a message, the socket is closed. */
const DEAD = 24;
/** The ticks between attempts to connect. */
const RETRY = 3;
/** The most events that are kept. */
const EVENTS = 1000;

/**
 * Merges changes into the known state. Null deletes a field.
 * @param {Record<string, any>} known
 * @param {Record<string, any>} changes
 */
export function merge(known, changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value === null) delete known[name];
    else if (typeof value === "object" && !Array.isArray(value)) merge((known[name] ??= {}), value);
    else known[name] = value;
  }
}

/**
 * A node's answer over HTTP, if this page gets one.
 * @param {string} method
 * @param {string} address
 */
function probe(method, address) {
  const request = { method, signal: AbortSignal.timeout(DEAD * TICK) };
  const url = `${location.protocol}//${address}`;
  return fetch(url, { ...request, cache: "no-store" }).catch(() => undefined);
}

/**
 * Why a websocket did not open, which browsers do not reveal. Unlike GET, OPTIONS carries the
 * page's origin, so the node refuses it for the same reasons.
 * @param {string} host
 * @returns {Promise<string | undefined>}
 */
async function findObstacle(host) {
  const answer = await probe("OPTIONS", `${host}/ui/live`);
  if (answer?.ok)
    return "a node answers, but not over a websocket: a proxy must pass on Upgrade and Connection";
  const { message } = (await answer?.json().catch(() => undefined)) ?? {};
  return message?.startsWith("Origin")
    ? `${message}, or let the proxy keep the Host header with its port`
    : message;
}

export class Channel {
  /** @type {Partial<Scene>} */
  state = {};
  /** Oldest first. @type {import("./main.js").EventRow[]} */
  events = [];
  /** Why the node has refused the page, if it has. @type {Failure | undefined} */
  refusal;
  /** Why no websocket opens, although the node answers over HTTP. @type {string | undefined} */
  obstacle;
  /** @type {WebSocket | undefined} */
  #socket;
  #quiet = 0;
  #hasFailed = false;
  #isClosed = false;
  /** Whether the node has just answered over HTTP, and its websocket has sent nothing yet. */
  #shouldOpen = false;

  /**
   * @param {string} host
   * @param {string | null} token
   * @param {(channel: Channel, update?: object) => void} onChange
   */
  constructor(host, token, onChange) {
    this.host = host;
    this.token = token;
    this.onChange = onChange;
    this.#open();
  }

  get isConnected() {
    return this.state.here !== undefined;
  }

  get isFresh() {
    return this.isConnected && this.#quiet < STALE;
  }

  /** Whether it is too early to say what the node knows. */
  get isPending() {
    if (!this.isConnected) return !this.#hasFailed && this.#quiet < FIRST_MESSAGE;
    const { members = [], nodes = {}, here } = this.state;
    return this.isFresh && members.some(({ id }) => id !== here && !nodes[id]);
  }

  get isMember() {
    return (this.state.members ?? []).some(({ id }) => id === this.state.here);
  }

  /** The nodes that answer this node. */
  get seen() {
    return Object.values(this.state.nodes ?? {}).filter((node) => !node.away && !node.silent);
  }

  /** The term of the leader that this node sees, or 0. */
  get leaderTerm() {
    return Math.max(0, ...this.seen.map((node) => (node.role === "leader" && node.term) || 0));
  }

  tick() {
    this.#quiet += 1;
    if (this.#socket && this.#quiet >= DEAD) this.#fail();
    else if (!this.#socket && this.#quiet === RETRY) this.#retry();
  }

  close() {
    this.#isClosed = true;
    this.#disconnect();
  }

  /** Browsers delay all websockets by seconds once many have failed, so HTTP is tried first. */
  async #retry() {
    const answer = await probe("HEAD", `${this.host}/ui/`);
    this.#quiet = 0;
    this.#shouldOpen = Boolean(answer?.ok);
    if (!this.#shouldOpen) this.obstacle = undefined;
    if (!answer) this.refusal = undefined;
    else if (!this.#isClosed) this.#open();
  }

  #open() {
    try {
      const scheme = location.protocol.replace("http", "ws");
      const socket = new WebSocket(`${scheme}//${this.host}/ui/live`);
      socket.onopen = () => socket.send(JSON.stringify({ token: this.token || undefined }));
      socket.onclose = socket.onerror = () => this.#fail();
      socket.onmessage = ({ data }) => this.#receive(JSON.parse(data));
      this.#socket = socket;
    } catch {
      // The address is malformed, or forbidden by the page's policy.
      this.#hasFailed = true;
    }
  }

  /** @param {any} update */
  #receive(update) {
    const { refused, events = [], ...changes } = update;
    this.#quiet = 0;
    this.#shouldOpen = false;
    this.obstacle = undefined;
    this.refusal = refused;
    if (refused) return this.#fail();
    merge(this.state, changes);
    if (events.length > 0) this.events = [...this.events, ...events].slice(-EVENTS);
    this.onChange(this, update);
  }

  #fail() {
    this.#disconnect();
    this.#hasFailed = true;
    this.#quiet = 0;
    this.onChange(this);
    if (this.#shouldOpen) this.#explain();
  }

  async #explain() {
    const obstacle = await findObstacle(this.host);
    if (this.#shouldOpen) this.obstacle = obstacle;
  }

  #disconnect() {
    const socket = this.#socket;
    if (socket) socket.onclose = socket.onerror = socket.onmessage = null;
    socket?.close();
    this.#socket = undefined;
    this.state = {};
    this.events = [];
  }
}
