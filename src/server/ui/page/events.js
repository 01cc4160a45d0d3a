// How each kind of event is drawn. A test compares the names with actors/events/mod.rs.

/**
 * @typedef {object} Effect
 * @property {string} [sign] the message to draw between the nodes
 * @property {string} [role] the node's role after the event
 * @property {boolean} [setsTerm] the node moves to the event's term
 * @property {boolean} [losesOther] the other node is now unreachable
 * @property {string} [countsFor] the event is a vote for the other node, if that has this role
 * @property {string} [note] what a replay writes at the node, with OTHER for the other node
 */

const FOLLOWS = { role: "follower", setsTerm: true };

/** @type {Map<string, Effect>} */
const EFFECTS = new Map([
  ["lost", { losesOther: true }],
  ["asks", { sign: "ask", role: "pre-candidate", note: "asks who would vote" }],
  ["would vote", { sign: "yes", countsFor: "pre-candidate", note: "would vote for OTHER" }],
  ["would not vote", { sign: "no", note: "would refuse OTHER" }],
  ["campaigns", { sign: "ask", role: "candidate", setsTerm: true, note: "asks for votes" }],
  ["votes", { ...FOLLOWS, sign: "yes", countsFor: "candidate", note: "votes for OTHER" }],
  ["no vote", { sign: "no", note: "refuses OTHER" }],
  ["leads", { role: "leader", setsTerm: true, note: "has a majority" }],
  ["serves", { note: "accepts writes" }],
  ["follows", { ...FOLLOWS, note: "follows OTHER" }],
  ["steps down", { role: "follower", note: "has stepped down" }],
  ["hands over", { note: "hands over to OTHER" }],
  ["keeps leading", {}],
  ["truncates", {}],
  ["sends a snapshot", {}],
  ["sent a snapshot", {}],
  ["installed a snapshot", {}],
  ["dropped", {}],
  ["members", {}],
  ["starts", { role: "follower", note: "has started" }],
  ["stood still", {}],
  ["misses", {}],
  ["hears", {}],
  ["takes over from", { note: "is asked to take over" }],
  ["last heard", {}],
]);

/** A kind that only another version knows has no effect on the drawing. @param {string} kind */
export const effectOf = (kind) => EFFECTS.get(kind) ?? {};

/** `412 ms`, `2.1 s`, `3 min 20 s`, rounded as in the nodes' headlines. @param {number} exact ms */
export function duration(exact) {
  const ms = Math.ceil(exact);
  if (ms < 1000) return `${ms} ms`;
  if (ms < 60_000) return `${(Math.floor(ms / 100) / 10).toFixed(1)} s`;
  return `${Math.floor(ms / 60_000)} min ${Math.floor(ms / 1000) % 60} s`;
}
