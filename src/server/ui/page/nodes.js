// The connection to the cluster. The page listens to one node. While that node is silent, or sees
// less than another might, the page asks all members and moves to the best informed one.

import { Channel, TICK } from "./channel.js";
import { NotExecuted } from "./client/errors.js";

/**
 * @typedef {import("./channel.js").Failure} Failure
 * @typedef {{onUpdate: (body: any, isFirst: boolean) => void, onNeedsToken: (why: Failure) => void,
 *   onRefusal: (why: Failure) => void, onTick: () => void}} Page the page's callbacks
 */

/** How many ticks a node may see less than others before the page leaves it. */
const GRACE_TICKS = 3;
const THIS_MACHINE = /^(127\.0\.0\.1|\[::1\]):/;

/** A request got no answer, so it may or may not have been executed. */
export class NoAnswer extends Error {}

/** Positive if `a` is better informed than `b`. @param {Channel} a @param {Channel} b */
const compare = (a, b) =>
  a.leaderTerm - b.leaderTerm ||
  Number(a.isMember) - Number(b.isMember) ||
  a.seen.length - b.seen.length;

export class Nodes {
  /** The last known members. @type {import("./main.js").MemberRow[]} */
  members = [];
  /** The channel whose state is shown. @type {Channel | undefined} */
  current;
  /** The node that served the page. @type {number | undefined} */
  home;
  /** Set while the page waits for a token. */
  needsToken = false;
  /** @type {Map<string, Channel>} */
  #channels = new Map();
  /** For how many ticks another node has been better informed. */
  #behind = 0;

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    /** The address that served the page, including a proxy's path prefix. */
    this.firstHost = location.host + location.pathname.replace(/\/ui\/.*$/, "");
    /** The node that the page is connected to. */
    this.host = this.firstHost;
    this.token = sessionStorage.getItem("token");
    setInterval(() => this.#tick(), TICK);
  }

  get channels() {
    return [...this.#channels.values()];
  }

  /** Whether the other members accept a page from this address. @param {string} host */
  isMember(host) {
    const plain = (/** @type {string} */ address) => address.replace(THIS_MACHINE, "localhost:");
    return this.members.some(({ client }) => plain(client) === plain(host));
  }

  /** @param {string} token */
  setToken(token) {
    this.token = token;
    sessionStorage.setItem("token", token);
    this.connect();
  }

  connect() {
    this.needsToken = false;
    this.current = undefined;
    this.#listenTo([]);
    this.#listenTo([this.host]);
  }

  /** Opens and closes channels, so that exactly these remain. @param {string[]} hosts */
  #listenTo(hosts) {
    for (const channel of this.channels.filter(({ host }) => !hosts.includes(host))) {
      channel.close();
      this.#channels.delete(channel.host);
    }
    for (const host of hosts) {
      if (this.#channels.has(host)) continue;
      this.#channels.set(host, new Channel(host, this.token, this.#onChange.bind(this)));
    }
  }

  /** @param {Channel} channel @param {object} [update] */
  #onChange(channel, update) {
    if (channel.host === this.firstHost) this.home = channel.state.here ?? this.home;
    if (!this.current?.isConnected) this.current = undefined;
    if (channel.refusal && !this.current) this.#onRefusal(channel.refusal);
    if (this.needsToken) return;
    if (!this.current && channel.isFresh) return this.#moveTo(channel);
    this.#review();
    if (channel === this.current && update && Object.keys(update).length > 0)
      this.page.onUpdate(update, false);
  }

  /** @param {Failure} why */
  #onRefusal(why) {
    this.members = why.members ?? this.members;
    const isAboutToken = ["unauthenticated", "permission_denied"].includes(why.code);
    if (!isAboutToken) return this.page.onRefusal(why);
    this.needsToken = true;
    this.#listenTo([]);
    this.page.onNeedsToken(why);
  }

  #tick() {
    this.channels.forEach((channel) => channel.tick());
    const { current } = this;
    const fresh = this.channels.filter((channel) => channel.isFresh);
    const best = fresh.sort(compare).at(-1);
    this.#behind = best && current && compare(best, current) > 0 ? this.#behind + 1 : 0;
    // Nodes learn of an election at slightly different times, which is no reason to move.
    const grace = current?.state.missing ? 1 : GRACE_TICKS;
    if (best && (!current?.isFresh || this.#behind >= grace)) this.#moveTo(best);
    if (!this.needsToken) this.#review();
    this.page.onTick();
  }

  /** @param {Channel} channel */
  #moveTo(channel) {
    this.current = channel;
    this.host = channel.host;
    this.#behind = 0;
    this.#review();
    this.page.onUpdate({ ...channel.state, events: channel.events }, true);
  }

  /** Decides which nodes to listen to. */
  #review() {
    const members = this.current?.state.members;
    if (members?.length) this.members = members;
    const others = this.members.filter(({ id }) => id !== this.home).map(({ client }) => client);
    this.#listenTo(this.#isInDoubt() ? [this.host, this.firstHost, ...others] : [this.host]);
  }

  #isInDoubt() {
    const { current } = this;
    if (!current?.isFresh || !current.isMember) return true;
    const { nodes = {}, missing } = current.state;
    if (current.isPending && !missing) return this.#channels.size > 1;
    return !current.leaderTerm || Object.values(nodes).some((it) => it.vouched);
  }

  /**
   * Sends an HTTP request to the connected node.
   * @param {string} path
   * @param {RequestInit} [request]
   * @param {string} [host] another node to ask
   * @returns {Promise<Response>}
   */
  async ask(path, request, host = this.host) {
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
    return bodyOf(await this.ask(...request));
  }

  /** Like `json`, for an answer in plain text. @param {string} path @returns {Promise<string>} */
  async text(path) {
    const answer = await this.ask(path);
    return answer.ok ? answer.text() : bodyOf(answer);
  }
}

/** @param {Response} answer */
async function bodyOf(answer) {
  const body = await answer.json();
  if (answer.ok) return body;
  const { code, message } = body;
  const error = code === "permission_denied" ? new NotExecuted(code, message) : new Error();
  throw Object.assign(error, { message, status: answer.status });
}
