// The Clients view: who uses the cluster, the busiest keys, and the slowest requests.

import { counted, countOf, element } from "./draw.js";
import { notLoaded } from "./key-parts.js";
import { operate } from "./operate.js";
import { searchField } from "./paging.js";
import { ask } from "./question.js";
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
/** A node counts no more leases for one client. */
const MOST_LEASES = 1000;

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
  #find = "";
  #showsAll = false;
  /** The request whose answer the view waits for, if any. */
  #asked = "";
  /** @type {Top | Error | undefined} */
  #top;

  /** @param {import("./nodes.js").Nodes} nodes @param {() => void} redraw */
  constructor(nodes, redraw) {
    this.nodes = nodes;
    this.redraw = redraw;
  }

  /** Fetches the report. It does not wait for a node that the page has left. */
  async update() {
    const find = this.#find && `&find=${encodeURIComponent(this.#find)}`;
    const path = `/v1/top?sort=${this.#order}${find}`;
    const asked = this.nodes.host + path;
    if (this.#asked === asked) return;
    this.#asked = asked;
    const answer = await this.nodes.json(path).catch((error) => error);
    if (this.#asked !== asked) return;
    this.#asked = "";
    this.#top = answer;
    this.redraw();
  }

  draw() {
    const top = this.#top;
    if (!top) return element("p", { class: "soft none" }, "Asking all nodes…");
    if (top instanceof Error) return notLoaded("the clients", top);
    const shown = this.#showsAll ? top.clients : top.clients.slice(0, FIRST_CLIENTS);
    const rows = shown.map((client) => [...clientRow(client), this.#drawConnection(client)]);
    return element(
      "section",
      { class: "clients" },
      element("h2", {}, "Clients", element("small", {}, summary(top.total))),
      element("div", {}, ...caveats(top), ...top.programs.map(drawProgram)),
      this.#drawTools(),
      element("div", { class: "list" }, table(HEADS, rows, shown.map(nameOf))),
      this.#drawMore(top),
      element(
        "div",
        { class: "pair" },
        busy("Busiest keys", "key", top.keys, ""),
        busy("Busiest prefixes", "prefix", top.prefixes, "*"),
      ),
      slowest(top.slowest),
    );
  }

  #drawTools() {
    const sorters = ORDERS.map(([order, label]) => {
      const click = () => {
        this.#order = order;
        this.redraw();
        this.update();
      };
      return element("button", { "aria-pressed": `${order === this.#order}`, click }, label);
    });
    const search = searchField("Search by address, program or user", this.#find, (text) => {
      this.#find = text;
      this.update();
    });
    const attributes = { class: "tools", role: "group", "aria-label": "Sort and search" };
    return element("div", attributes, ...sorters, search);
  }

  /** @param {Top} top */
  #drawMore({ clients, more_clients: unlisted }) {
    const line = element("p", { class: "soft more" });
    if (clients.length <= FIRST_CLIENTS) return line;
    const hidden = counted(clients.length - FIRST_CLIENTS);
    const label = this.#showsAll ? "Show fewer" : `Show ${hidden} more`;
    const click = () => {
      this.#showsAll = !this.#showsAll;
      this.redraw();
    };
    line.append(element("button", { "data-id": "all", click }, label));
    if (unlisted > 0) line.append(` The search finds the other ${counted(unlisted)}.`);
    return line;
  }

  /** @param {Client} client */
  #drawConnection(client) {
    if (client.connections === 0) return `${counted(client.closed_connections)} closed`;
    if (!mayOperate()) return "open";
    const name = nameOf(client);
    const click = () => this.#close(name, client.program || "Its program");
    return element("button", { "data-id": name, "aria-label": `Close ${name}`, click }, "Close");
  }

  /** @param {string} name @param {string} program */
  async #close(name, program) {
    const effect = `Its watches end. Its sessions and leases stay. ${program} may connect again.`;
    if (!(await ask(`Close the connection ${name}?`, "Close it", effect))) return;
    await operate(`close ${name}`, async () => {
      const path = `/v1/top/close?client=${encodeURIComponent(name)}`;
      const { closed } = await this.nodes.json(path, { method: "POST" });
      return [`Closed ${closed}.`];
    });
  }
}

/** @param {Rates} total */
const summary = (total) =>
  `${countOf(total.connections, "connection")}, ${rate(total.requests_per_s)} requests/s, ` +
  countOf(total.watches, "watch", "watches");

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
  const connections = countOf(sum.connections + sum.closed_connections, "connection");
  return element(
    "p",
    { class: "program" },
    element("bdi", {}, sum.program || "A program without a name"),
    ` at ${sum.address}${sum.user && `, as ${sum.user}`}, with ${connections}: `,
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
    cell(client.leases) + (client.leases >= MOST_LEASES ? "+" : ""),
    cell(client.waiting_ms_per_s),
  ];
}

/** @param {Who} who @param {string} [details] */
function drawWho(who, details) {
  const small = element("small", {}, nameOf(who) + (details ? `, ${details}` : ""));
  const program = element("bdi", { title: who.program }, who.program || "no name");
  return element("div", {}, program, small);
}

/**
 * @param {string} title
 * @param {string} what
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 */
function part(title, what, heads, rows) {
  const none = element("p", { class: "soft none" }, "None.");
  const shown = rows.length > 0 ? table(heads, rows) : none;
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
  const heads = [head, "reads/s", "writes/s", "top client"];
  return part(title, "the top 20, from samples", heads, rows);
}

/** @param {Slow[]} all */
function slowest(all) {
  const rows = all.map((row) => [
    inWords(row.request),
    `${rate(row.took_ms)} ms`,
    `${row.ago_s} s ago`,
    drawWho(row.client),
  ]);
  const heads = ["request", "took", "when", "by"];
  return part("Slowest requests", "the top 20 of the last minute", heads, rows);
}
