// Which queues a token covers. The node checks each request: this only decides what is offered.

/** @typedef {import("./token.js").Rights | undefined} Rights */

const START = "queue/";
export const DEAD = "/dead";
/** How a token's prefixes name one queue. */
const ONLY = /^queue\/(.+)\/\(only\) *$/s;
/** A longer entry among them is such a name, and not a prefix. */
const PREFIX_BYTES = 256;

/** The prefixes of a token's keys, and the queues that it names. @param {Rights} rights */
function partsOf(rights) {
  const all = rights?.prefixes.length ? rights.prefixes : [[]];
  const text = (/** @type {number[]} */ bytes) => new TextDecoder().decode(Uint8Array.from(bytes));
  const marked = all.filter((it) => it.length > PREFIX_BYTES).map(text);
  return {
    prefixes: all.filter((it) => it.length <= PREFIX_BYTES).map(text),
    named: marked.flatMap((it) => ONLY.exec(it)?.[1] ?? []).flatMap((it) => [it, it + DEAD]),
  };
}

/**
 * The queues whose names begin with `start`: the prefixes that may be listed, and single names.
 * @param {Rights} rights
 * @param {string} start
 */
export function readableQueues(rights, start) {
  const { prefixes, named } = partsOf(rights);
  const coversAll = prefixes.some((it) => (START + start).startsWith(it));
  if (coversAll) return { prefixes: [start], names: [] };
  const own = prefixes.filter((it) => it.startsWith(START)).map((it) => it.slice(START.length));
  // `queue/mail/` covers the items of `mail`, but no list that would have that name.
  const folders = own.filter((it) => /.\/$/s.test(it)).map((it) => it.slice(0, -1));
  const isAsked = (/** @type {string} */ name) => name.startsWith(start);
  return { prefixes: own.filter(isAsked), names: [...named, ...folders].filter(isAsked) };
}

/** @param {Rights} rights @param {string} name @param {string} key */
function covers(rights, name, key) {
  const { prefixes, named } = partsOf(rights);
  return named.includes(name) || prefixes.some((it) => key.startsWith(it));
}

/** @param {Rights} rights @param {string} name */
export const coversItems = (rights, name) => covers(rights, name, `${START}${name}/`);

/** Adding an item also writes the queue's counter. @param {Rights} rights @param {string} name */
export const coversAdding = (rights, name) => covers(rights, name, START + name);
