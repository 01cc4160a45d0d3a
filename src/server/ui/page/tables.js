// The views that are tables: members, sessions and metrics.

import { counted, element } from "./draw.js";
import { lag, together } from "./cluster.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./main.js").Member} Member */
/** @typedef {import("./main.js").MemberRow} MemberRow */

/**
 * A table whose first column names the rows. On a phone, each row becomes a card.
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 */
export function table(heads, rows) {
  const columns = heads.map((head) => element("th", { scope: "col" }, head));
  const body = rows.map(([name, ...cells]) =>
    element(
      "tr",
      {},
      element("th", { scope: "row" }, name),
      ...cells.map((cell, place) => element("td", { "data-head": heads[place + 1] }, cell)),
    ),
  );
  return element(
    "table",
    { class: "rows cards" },
    element("thead", {}, element("tr", {}, ...columns)),
    element("tbody", {}, ...body),
  );
}

/** @param {number} voters */
const quorum = (voters) => `a quorum is ${Math.floor(voters / 2) + 1} of ${voters}`;

/**
 * The actions on a member. Each has a label, a description, a request and the equivalent command.
 * @param {Scene} scene
 * @param {MemberRow} member
 */
function acts(scene, { id, role, client, peer }) {
  const voters = scene.members.filter((member) => member.role === "voter").length;
  const leads = scene.nodes[id]?.role === "leader";
  /** @type {[string, string, object | null, string][]} */
  const all = [];
  if (role === "voter" && !leads) {
    all.push([
      "Hand leadership over",
      `n${id} becomes the leader. Writes wait a few milliseconds; none fails.`,
      { lead: id },
      `quorate leader transfer --to ${id}`,
    ]);
  }
  if (role !== "voter") {
    all.push([
      "Give it a vote",
      `Now ${quorum(voters)}; then ${quorum(voters + 1)}.`,
      { promote: id },
      `quorate member promote ${id}`,
    ]);
  }
  const after = role === "voter" ? voters - 1 : voters;
  if (after > 0) {
    all.push([
      "Remove it",
      `Now ${quorum(voters)}; then ${quorum(after)}. It cannot rejoin with its data.`,
      { remove: id },
      `quorate member remove ${id}`,
    ]);
    all.push([
      "Its disk is lost",
      "It is removed, and comes back as a new member, with an empty data directory.",
      null,
      `quorate member replace ${id} --peer ${peer} --client ${client}`,
    ]);
  }
  return all.map(([name, what, action, command]) =>
    element(
      "li",
      {},
      element("p", {}, what),
      element(
        "div",
        { class: "tools" },
        ...(action
          ? [element("button", { "data-operate": JSON.stringify(action) }, name)]
          : [element("b", {}, name)]),
        element("code", {}, command),
      ),
    ),
  );
}

/** @param {Scene} scene */
export function drawMembers(scene) {
  const nodes = Object.fromEntries(together(scene));
  const last = Math.max(0, ...Object.values(nodes).map((node) => node.last ?? 0));
  const rows = scene.members.map((member) => {
    const node = nodes[member.id] ?? { away: "not seen yet" };
    const state = node.away
      ? element("span", { class: "bad", title: node.away }, lag(node, last))
      : element("span", {}, node.role ?? "");
    const page = element(
      "a",
      { href: `${location.protocol}//${member.client}/ui/` },
      member.client,
    );
    return [
      `n${member.id}`,
      member.role,
      state,
      node.away ? "–" : lag(node, last),
      page,
      member.peer,
      node.version ?? "",
    ];
  });
  const voters = scene.members.filter((member) => member.role === "voter").length;
  return element(
    "section",
    {},
    element("h2", {}, "Members", element("small", {}, `${quorum(voters)} voters`)),
    table(["node", "vote", "state", "log", "client address", "peer address", "version"], rows),
    ...scene.members.map((member) =>
      element(
        "details",
        {},
        element("summary", {}, `What can be done with n${member.id}`),
        element("ul", {}, ...acts(scene, member)),
      ),
    ),
    element(
      "details",
      {},
      element("summary", {}, "Add a node"),
      element(
        "p",
        {},
        "Start it with an empty data directory. It gets a vote once it has caught up.",
      ),
      element("code", {}, "quorate member add ID --peer HOST:PORT --client HOST:PORT"),
    ),
    element(
      "details",
      {},
      element("summary", {}, "Make a checkpoint"),
      element("p", {}, "The leader saves its state now. Nodes also do so as their logs grow."),
      element(
        "div",
        { class: "tools" },
        element("button", { "data-operate": '"checkpoint"' }, "Make a checkpoint"),
        element("code", {}, "quorate snapshot"),
      ),
    ),
  );
}

/**
 * @typedef {{sessions: {session: string, token: string, left_ms: number, ttl_ms: number}[],
 *   leases: {lease: string, left_ms: number, ttl_ms: number, keys: string[], more: number}[],
 *   watches: [number, string, string?][]}} Held
 */

/** @param {number} ms */
const seconds = (ms) => `${(ms / 1000).toFixed(0)} s`;

/**
 * @param {string} title
 * @param {string} what
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 */
export function part(title, what, heads, rows) {
  const shown =
    rows.length > 0 ? table(heads, rows) : element("p", { class: "soft none" }, "None.");
  return element("section", {}, element("h2", {}, title, element("small", {}, what)), shown);
}

/** Draws the leases, watches and sessions. @param {Held} held */
export function drawHeld({ sessions, leases, watches }) {
  return element(
    "section",
    {},
    part(
      "Leases",
      "when a lease expires, its keys are deleted: locks, elections, services",
      ["lease", "as etcdctl writes it", "ends in", "its keys"],
      leases.map(({ lease, left_ms: left, ttl_ms: ttl, keys, more }) => [
        lease,
        BigInt(lease).toString(16).padStart(16, "0"),
        `${seconds(left)} of ${seconds(ttl)}`,
        keys.join(", ") + (more ? ` and ${counted(more)} more` : ""),
      ]),
    ),
    part(
      "Watches",
      "on the node that this page is connected to",
      ["client", "keys"],
      watches.map(([connection, keys, owner]) => [owner ?? String(connection), keys]),
    ),
    part(
      "Sessions",
      "a program that is connected, or was a moment ago",
      ["session", "token", "if silent, ends in"],
      sessions.map(({ session, token, left_ms: left, ttl_ms: ttl }) => [
        session,
        token || "–",
        `${seconds(left)} of ${seconds(ttl)}`,
      ]),
    ),
  );
}

/** Formats a median and a 99th percentile. @param {[number, number] | null | undefined} times */
const times = (times) => (times ? `${times[0] / 1000} ms\np99 ${times[1] / 1000} ms` : "–");

/** How much of the quota the data takes. @param {Member} node */
const quota = ({ size = 0, quota: kib }) =>
  kib ? `${Math.floor((100 * size) / kib)} % of\n${counted(Math.floor(kib / 1024))} MiB` : "–";

/** The parts of the data that take at least 1 KiB. @param {Member} node */
const parts = (node) =>
  Object.entries(node.parts ?? {})
    .filter(([, kib]) => kib > 0)
    .map(([part, kib]) => `${part} ${counted(kib)} KiB`)
    .join("\n") || "–";

/** @param {Scene} scene */
export function drawMetrics(scene) {
  const nodes = Object.entries(scene.nodes);
  /** @type {[string, (node: Member) => string][]} */
  const rows = [
    ["term", (node) => String(node.term ?? "")],
    ["commit index", (node) => counted(node.commit ?? 0)],
    ["applied index", (node) => counted(node.applied ?? 0)],
    ["revision", (node) => counted(node.revision ?? 0)],
    ["keys", (node) => counted(node.keys ?? 0)],
    ["sessions", (node) => counted(node.sessions ?? 0)],
    ["connections of clients", (node) => counted(node.connections ?? 0)],
    ["watches", (node) => counted(node.watches ?? 0)],
    ["write latency", (node) => times(node.write)],
    ["log sync time", (node) => times(node.sync)],
    ["state", (node) => `${counted(node.state ?? 0)} KiB`],
    ["quota", quota],
    ["taken by", parts],
    ["log on disk", (node) => `${counted(node.log ?? 0)} MiB`],
    ["free disk", (node) => `${counted(node.free ?? 0)} GiB`],
    ["memory", (node) => `${counted(node.memory ?? 0)} MiB`],
    ["alarms", (node) => (node.alarms ?? []).join("; ") || "none"],
  ];
  return element(
    "section",
    { class: "metrics" },
    table(
      ["metric", ...nodes.map(([id]) => `n${id}`)],
      rows.map(([name, value]) => [
        name,
        ...nodes.map(([, node]) => (node.away ? "–" : value(node))),
      ]),
    ),
    element(
      "p",
      { class: "soft" },
      "These metrics and more, for Prometheus: ",
      element("a", { href: "/metrics" }, "/metrics"),
    ),
  );
}
