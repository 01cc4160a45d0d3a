// The Clients view: who uses the cluster, the busiest keys, and the slowest requests.

import { counted, element } from "./draw.js";
import { notLoaded } from "./key-parts.js";
import { notify } from "./notice.js";
import { table } from "./tables.js";
import { mayOperate } from "./token.js";

/**
 * @typedef {{node: number, address: string, user: string, program: string, protocol: string}} Who
 * @typedef {{connections: number, closed_connections: number, requests_per_s: number,
 *   received_bytes_per_s: number, sent_bytes_per_s: number, new_keys_per_s: number,
 *   waiting_ms_per_s: number, watches: number, leases: number}} Rates
 * @typedef {{operation: string, key: string | null, is_prefix: boolean}} Habit
 * @typedef {Who & Rates & {mostly: Habit | null, remark: string | null}} Client
 * @typedef {{key: string, reads_per_s: number, writes_per_s: number, client: Who}} Busy
 * @typedef {{took_ms: number, ago_s: number, request: Habit, client: Who}} Slow
 * @typedef {{is_limited: boolean, nodes: {node: number, missing: string | null}[], total: Rates,
 *   clients: Client[], more_clients: number, programs: Client[], keys: Busy[], prefixes: Busy[],
 *   slowest: Slow[]}} Top
 */

/** The orders that a node knows, with their labels. */
const ORDERS = [
  ["share", "what stands out"],
  ["requests", "requests"],
  ["bytes", "bytes"],
  ["new-keys", "new keys"],
  ["watches", "watches"],
  ["leases", "leases"],
  ["waiting", "waiting"],
];
/** How many clients are listed until the user asks for all, so that the keys stay in sight. */
const FIRST_CLIENTS = 8;
/** The most rows of the other tables. */
const ROWS = 8;

const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 2 });

/** @param {number} number */
const rate = (number) => (number >= 10 ? counted(Math.round(number)) : SHORT.format(number));
/** @param {number} number */
const cell = (number, format = rate) => (number > 0 ? format(number) : "–");
/** @param {Who} who */
const nameOf = ({ node, address }) => `n${node}/${address}`;
/** @param {Habit} habit */
const inWords = ({ operation, key, is_prefix: isPrefix }) =>
  key === null ? operation : `${operation} ${key}${isPrefix ? "*" : ""}`;

export class Clients {
  #order = "share";
  #showsAll = false;
  /** The node whose answer the view waits for, if any. */
  #askedHost = "";
  /** The connection whose Close button was pressed down. The rows may move before the release. */
  #aimedAt = "";
  /** @type {Top | undefined} */
  #top;

  /**
   * @param {import("./nodes.js").Nodes} nodes
   * @param {HTMLElement} view
   * @param {(drawn: Element) => void} put
   */
  constructor(nodes, view, put) {
    this.nodes = nodes;
    this.put = put;
    // Listen on the view, because a redraw keeps the old elements with their old listeners.
    view.addEventListener("pointerdown", (event) => (this.#aimedAt = dataOf(event).close ?? ""));
    view.addEventListener("click", (event) => this.#click(event));
  }

  /** Fetches the report and draws it. It does not wait for a node that the page has left. */
  async update() {
    const { host } = this.nodes;
    if (this.#askedHost === host) return;
    this.#askedHost = host;
    const answer = await this.nodes.json(`/v1/top?sort=${this.#order}`).catch((error) => error);
    if (this.#askedHost !== host) return;
    this.#askedHost = "";
    if (answer instanceof Error) return this.put(notLoaded("the clients", answer));
    this.#top = answer;
    this.#draw();
  }

  /** @param {MouseEvent} event */
  #click(event) {
    const { order, all, close } = dataOf(event);
    if (close) this.#close((event.detail > 0 && this.#aimedAt) || close);
    if (all) this.#showsAll = !this.#showsAll;
    if (order) this.#order = order;
    if (all || order) this.#draw();
    if (order) this.update();
  }

  /** @param {string} name */
  async #close(name) {
    const program = this.#top?.clients.find((it) => nameOf(it) === name)?.program || "Its program";
    if (!confirm(`Close the connection ${name}? ${program} may connect again.`)) return;
    try {
      await this.nodes.json(`/v1/top/close?client=${encodeURIComponent(name)}`, { method: "POST" });
      notify(`Closed ${name}.`);
    } catch (error) {
      notify(String(/** @type {Error} */ (error).message), "bad");
    }
  }

  #draw() {
    const top = this.#top;
    if (!top) return;
    const sorters = ORDERS.map(([order, label]) =>
      element("button", { "data-order": order, "aria-pressed": `${order === this.#order}` }, label),
    );
    const shown = this.#showsAll ? top.clients : top.clients.slice(0, FIRST_CLIENTS);
    this.put(
      element(
        "section",
        { class: "clients" },
        element("h2", {}, "Clients", element("small", {}, summary(top.total))),
        element("div", {}, ...caveats(top), ...top.programs.map(drawProgram)),
        element("div", { class: "tools", role: "group", "aria-label": "Sort by" }, ...sorters),
        element("div", { class: "list" }, table(HEADS, shown.map(clientRow))),
        more(top, this.#showsAll),
        element(
          "div",
          { class: "pair" },
          busy("Busiest keys", "key", top.keys, ""),
          busy("Busiest prefixes", "prefix", top.prefixes, "*"),
        ),
        slowest(top.slowest),
      ),
    );
  }
}

/** The data of the button that an event is for. @param {Event} event @returns {DOMStringMap} */
const dataOf = ({ target }) =>
  /** @type {HTMLElement | null} */ (/** @type {Element} */ (target).closest(".clients button"))
    ?.dataset ?? {};

/** @param {Rates} total */
const summary = (total) =>
  `${counted(total.connections)} connections, ${rate(total.requests_per_s)} requests a second, ` +
  `${counted(total.watches)} watches`;

/** Says what is missing from the report. @param {Top} top */
function caveats({ nodes, is_limited: isLimited }) {
  const away = nodes.filter(({ missing }) => missing);
  const lines = away.map(({ node, missing }) =>
    element("p", { class: "bad" }, `n${node} ${missing}: its clients are missing here.`),
  );
  const limited = "Your token covers only some keys, so only its own clients are shown.";
  return isLimited ? [...lines, element("p", { class: "soft" }, limited)] : lines;
}

/** Draws a program that stands out only when its connections are added up. @param {Client} sum */
function drawProgram(sum) {
  const connections = counted(sum.connections + sum.closed_connections);
  return element(
    "p",
    { class: "program" },
    element("bdi", {}, sum.program || "A program without a name"),
    ` at ${sum.address}${sum.user && `, as ${sum.user}`}, with ${connections} connections: `,
    element("mark", {}, sum.remark ?? ""),
    sum.mostly ? ` Mostly ${inWords(sum.mostly)}` : "",
  );
}

const HEADS = [
  "client",
  "mostly",
  "requests/s",
  "bytes/s in",
  "bytes/s out",
  "new keys/s",
  "watches",
  "leases",
  "waits ms/s",
  "connection",
];

/** @param {Client} client */
function clientRow(client) {
  const mostly = element("div", {}, client.mostly ? inWords(client.mostly) : "–");
  if (client.remark) mostly.append(element("mark", {}, client.remark));
  return [
    drawWho(client, `${client.protocol}${client.user && `, as ${client.user}`}`),
    mostly,
    cell(client.requests_per_s),
    cell(client.received_bytes_per_s, SHORT.format),
    cell(client.sent_bytes_per_s, SHORT.format),
    cell(client.new_keys_per_s),
    cell(client.watches),
    cell(client.leases),
    cell(client.waiting_ms_per_s),
    connection(client),
  ];
}

/** @param {Client} client */
function connection(client) {
  if (client.connections === 0) return `${counted(client.closed_connections)} closed`;
  if (!mayOperate()) return "open";
  const name = nameOf(client);
  return element("button", { "data-close": name, "aria-label": `Close ${name}` }, "Close");
}

/** @param {Who} who @param {string} [details] */
function drawWho(who, details) {
  const small = element("small", {}, nameOf(who) + (details ? `, ${details}` : ""));
  const program = element("bdi", { title: who.program }, who.program || "no name");
  return element("div", {}, program, small);
}

/** @param {Top} top @param {boolean} showsAll */
function more({ clients, more_clients: unlisted }, showsAll) {
  const line = element("p", { class: "soft more" });
  if (clients.length <= FIRST_CLIENTS) return line;
  const label = showsAll ? "Show fewer" : `Show ${counted(clients.length - FIRST_CLIENTS)} more`;
  line.append(element("button", { "data-all": "all" }, label));
  if (unlisted > 0) line.append(` Another ${counted(unlisted)} are not listed.`);
  return line;
}

/**
 * @param {string} title
 * @param {string} what
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 */
function part(title, what, heads, rows) {
  const none = element("p", { class: "soft none" }, "None.");
  const shown = rows.length > 0 ? table(heads, rows.slice(0, ROWS)) : none;
  return element("section", {}, element("h2", {}, title, element("small", {}, what)), shown);
}

/** @param {string} title @param {string} head @param {Busy[]} all @param {string} star */
function busy(title, head, all, star) {
  const rows = all.map((row) => [
    row.key + star,
    cell(row.reads_per_s),
    cell(row.writes_per_s),
    drawWho(row.client),
  ]);
  return part(title, "from samples", [head, "reads/s", "writes/s", "top client"], rows);
}

/** @param {Slow[]} all */
function slowest(all) {
  const rows = all.map((row) => [
    inWords(row.request),
    `${rate(row.took_ms)} ms`,
    `${row.ago_s} s ago`,
    drawWho(row.client),
  ]);
  return part("Slowest requests", "of the last minute", ["request", "took", "when", "by"], rows);
}
