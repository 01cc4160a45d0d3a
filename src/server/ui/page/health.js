// Decides what the header says, from one node's verdict and what the other nodes tell the browser.

/**
 * @typedef {import("./main.js").Scene} Scene
 * @typedef {import("./nodes.js").Nodes} Nodes
 * @typedef {[word: string, kind: string, sentence: string]} Line
 * @typedef {{line: Line, stalled?: number, isStuck?: boolean}} Health
 *   `isStuck`: whether another member's page may show more
 */

/** A shorter gap between writes is not shown, in milliseconds. */
const STALL_MS = 1000;
/** When the page last knew of a leader, or could not rule one out. */
let ledAt = 0;

/** @param {number[]} ids */
const names = (ids) => ids.map((id) => `n${id}`).join(", ");

/** @param {Scene} scene @param {Nodes} nodes @returns {Health} */
export function healthOf(scene, nodes) {
  if (!nodes.current?.isFresh || nodes.current.leaderTerm) ledAt = performance.now();
  if (nodes.needsToken) return { line: ["not shown", "warn", "this cluster asks for a token"] };
  if (!nodes.current?.isFresh || !scene.health) return withoutNode(scene, nodes);
  const [word, kind, sentence] = scene.health;
  if (scene.missing && word !== "two clusters")
    return inMinority({ line: scene.health, stalled: scene.stalled }, scene, nodes);
  const isOutOfSight = !nodes.current.leaderTerm && Object.values(scene.nodes).some(isLongUnseen);
  return {
    line: [word, kind === "good" && scene.alarms?.length ? "warn" : kind, sentence],
    stalled: scene.stalled,
    isStuck: isOutOfSight,
  };
}

/** Whether a node runs, and the page has had time to move to it. @param {Scene["nodes"][0]} node */
const isLongUnseen = (node) => node.vouched && (node.silent ?? 0) > 3000;

/** @param {Scene} scene @param {Nodes} nodes @returns {Health} */
function withoutNode(scene, nodes) {
  if (nodes.channels.some((channel) => channel.isPending || channel.isFresh)) {
    const sentence = scene.here ? `n${scene.here} does not answer: asking the other nodes` : "";
    return { line: ["connecting", "warn", sentence] };
  }
  const refusal = nodes.channels.find((channel) => channel.refusal)?.refusal;
  if (refusal) return { line: ["not shown", "bad", refusal.message], isStuck: true };
  const obstacle = nodes.channels.find((channel) => channel.obstacle)?.obstacle;
  const sentence = obstacle ?? "no node answers; this page keeps trying";
  return { line: ["not connected", "bad", sentence], isStuck: true };
}

/**
 * Trusts a node's report of a lost quorum only after asking the nodes that it cannot reach.
 * @param {Health} own
 * @param {Scene} scene
 * @param {Nodes} nodes
 * @returns {Health}
 */
function inMinority(own, { here, missing = [] }, nodes) {
  const { channels, members } = nodes;
  const fact = `n${here} does not reach ${names(missing)}`;
  if (channels.some((it) => it.isPending || (it.isFresh && it.leaderTerm)))
    return { line: ["unknown", "warn", `${fact}: asking them directly`] };
  const running = missing.filter((id) => channels.some((it) => it.isFresh && it.state.here === id));
  // A page from a proxy or a tunnel may be unable to reach nodes that run.
  const isSure = own.line[0] === "no quorum" && nodes.isMember(location.host);
  if (running.length === 0) return { ...own, isStuck: !isSure };
  const sentence = `${fact}, but this browser reaches ${names(running)}`;
  // Each node alone must assume that the others still write. The browser has asked them.
  const unled = performance.now() - ledAt;
  const unasked = missing.length - running.length;
  const isStopped = 2 * unasked <= members.filter(({ role }) => role === "voter").length;
  return {
    line: ["cut off", "bad", `${sentence}: check the network between the nodes`],
    stalled: isStopped && unled >= STALL_MS ? unled : undefined,
  };
}
