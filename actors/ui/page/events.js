// How each kind of event is drawn. A test compares the names with shared/event_kind.rs.

/**
 * @typedef {object} Effect
 * @property {string} [sign] the message to draw between the nodes
 * @property {string} [role] the node's role after the event
 * @property {boolean} [setsTerm] the node moves to the event's term
 * @property {boolean} [losesOther] the other node is now unreachable
 * @property {boolean} [isBack] the node is reachable again
 * @property {boolean} [isMajor] the list of events highlights it
 */

/** @type {Map<string, Effect>} */
const EFFECTS = new Map([
  ["lost", { losesOther: true }],
  ["asks", { sign: "ask", role: "pre-candidate" }],
  ["would vote", { sign: "yes" }],
  ["would not vote", { sign: "no" }],
  ["campaigns", { sign: "ask", role: "candidate", setsTerm: true }],
  ["votes", { sign: "yes", role: "follower", setsTerm: true }],
  ["no vote", { sign: "no" }],
  ["leads", { role: "leader", setsTerm: true, isMajor: true }],
  ["serves", { isMajor: true }],
  ["follows", { role: "follower", setsTerm: true, isBack: true }],
  ["steps down", { role: "follower" }],
  ["hands over", {}],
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
