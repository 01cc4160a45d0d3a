// The items of one queue. They are retried and removed by the rules of `quorate queue`.

import { counted, countOf, element, span } from "./draw.js";
import { operate } from "./operate.js";
import { ROWS } from "./paging.js";
import { ask } from "./question.js";
import { coversAdding, coversItems, DEAD } from "./queue-rights.js";
import { table } from "./tables.js";
import { knownRights, mayWrite } from "./token.js";
import { asText, keyName, valueText } from "./values.js";

/**
 * @typedef {{number: number, state: string, attempts: number, due_ms: number | null,
 *   error: string | null, origin: {queue: string, number: number, attempts: number} | null,
 *   value?: string, value_base64?: string}} Item
 * @typedef {{nodes: import("./nodes.js").Nodes, name: string, reload: () => void}} Queue
 */

const HEADS = ["item", "state", "attempts", "died as", "last error", "value", "actions"];
/** The most characters of a value that are shown before the user asks for all. */
const VALUE_CHARACTERS = 100;

/** A queue's name as plain text, with marks for what is invisible. @param {string} name */
const quoted = (name) => `"${keyName(new TextEncoder().encode(name)).textContent}"`;

/**
 * @param {import("./nodes.js").Nodes} nodes
 * @param {string} name
 * @param {() => number} now
 * @param {() => void} reload
 * @returns {import("./paging.js").Source}
 */
export function itemSource(nodes, name, now, reload) {
  const path = `/v1/queues/${encodeURIComponent(name)}`;
  return {
    title: "Items",
    note: "oldest first",
    async load({ after }) {
      const [{ items, more }, counts] = await Promise.all([
        nodes.json(`${path}?op=items&limit=${ROWS}&after=${after?.number ?? 0}`),
        nodes.json(path),
      ]);
      const states = ["ready", "taken", "delayed", "dead"];
      const note = states.map((state) => `${counted(counts[state])} ${state}`).join(", ");
      return { rows: items, more, note };
    },
    draw(/** @type {Item[]} */ items) {
      const queue = { nodes, name, reload };
      const rows = items.map((item) => [...cells(item, now()), tools(queue, item)]);
      const numbers = items.map(({ number }) => number);
      return table(HEADS, rows, numbers);
    },
  };
}

/** @param {Item} item @param {number} now */
function cells(item, now) {
  const { number, state, attempts, due_ms: due, origin, error } = item;
  return [
    String(number),
    state === "delayed" && due ? `due in ${span(due - now)}` : state,
    counted(attempts),
    origin ? `${quoted(origin.queue)} ${origin.number}, attempt ${origin.attempts}` : "–",
    element("bdi", {}, ...valueText(error ?? "–")),
    drawValue(item),
  ];
}

/** @param {Item} item */
function drawValue({ value, value_base64: base64 = "" }) {
  const bytes = Uint8Array.fromBase64(base64);
  const text = value ?? asText(bytes) ?? `hex ${bytes.toHex()}`;
  const whole = element("bdi", {}, ...valueText(text));
  if (text.length <= VALUE_CHARACTERS) return whole;
  const start = valueText(text.slice(0, VALUE_CHARACTERS).toWellFormed());
  const summary = element("summary", {}, ...start, `… (${countOf(text.length, "character")})`);
  return element("details", {}, summary, whole);
}

/** A taken item is left to its worker. @param {Queue} queue @param {Item} item */
function tools(queue, { number, state, origin }) {
  const { name } = queue;
  const rights = knownRights();
  const row = element("div", { class: "tools" });
  if (state === "taken" || !mayWrite() || !coversItems(rights, name)) return row;
  /** @param {string} label @param {string} to @param {() => unknown} click */
  const button = (label, to, click) => {
    const id = JSON.stringify([label, number, to]);
    const attributes = { "data-id": id, "aria-label": `${label} item ${number}`, click };
    return element("button", attributes, label);
  };
  // Stored data needs the rule for the name: the dead items of 0.8.0 have no origin.
  const to = origin?.queue ?? homeOf(name);
  if (to && coversAdding(rights, to)) {
    row.append(button("Retry", to, () => retry(queue, number, to)));
  }
  row.append(button("Remove", "", () => remove(queue, number)));
  return row;
}

/** The queue whose dead items a queue has by its name, if any. @param {string} name */
const homeOf = (name) => (name.endsWith(DEAD) ? name.slice(0, -DEAD.length) : undefined);

/** @param {Queue} queue @param {number} number @param {string} to */
async function retry(queue, number, to) {
  const item = `item ${number} of ${quoted(queue.name)}`;
  const effect = "It moves to the end of that queue, and runs again with fresh attempts.";
  // An origin is an ordinary key, so it alone must not decide what the operator's token writes.
  const doubt =
    to === homeOf(queue.name)
      ? ""
      : "Only the item says that it died there, which any writer of this queue can claim. ";
  if (!(await ask(`Retry ${item} in ${quoted(to)}?`, "Retry it", doubt + effect))) return;
  const query = `op=retry&number=${number}&to=${encodeURIComponent(to)}`;
  await change(queue, query, `retry ${item}`, `Moved ${item} to ${quoted(to)}.`);
}

/** @param {Queue} queue @param {number} number */
async function remove(queue, number) {
  const item = `item ${number} of ${quoted(queue.name)}`;
  if (!(await ask(`Remove ${item}?`, `Remove item ${number}`, "No worker will run it."))) return;
  await change(queue, `op=remove&number=${number}`, `remove ${item}`, `Removed ${item}.`);
}

/** @param {Queue} queue @param {string} query @param {string} what @param {string} done */
async function change({ nodes, name, reload }, query, what, done) {
  await operate(what, async () => {
    const path = `/v1/queues/${encodeURIComponent(name)}?${query}`;
    const { item } = await nodes.json(path, { method: "POST" });
    // This may answer the browser's own repeat of the request.
    if (!item) return [`Asked to ${what}: it is gone, by this request or another.`, "soft"];
    return item.state === "taken" ? [`Did not ${what}: a worker has taken it.`, "bad"] : [done];
  });
  reload();
}
