// One frame of a replay: the nodes as they were after a step, with what each of them knew.

import { counted } from "./draw.js";
import { duration, effectOf } from "./events.js";
import { drawRing, messagesOf } from "./ring.js";

/**
 * Stored data needs the optional fields to stay optional: a saved replay may lack them.
 * @typedef {{at: number, nodes: number[], what: string, other: number, term: number, text: string,
 *   logs?: Record<string, number>, voters?: number | null}} Step
 * @typedef {{began_ms: number, old: number, new: number, term: number, nodes: number[],
 *   steps: Step[], old_term?: number, headline?: string, summary?: string}} Replay
 * @typedef {import("./ring.js").Placed & {did?: string, log?: number, votes: Set<number>,
 *   voters: number}} Actor
 */

/** Applies a step to one of its nodes. @param {Actor} node @param {Step} step */
function act(node, step) {
  const { role, setsTerm, note, sign } = effectOf(step.what);
  node.role = role ?? node.role;
  node.did = note?.replace("OTHER", `n${step.other}`) ?? node.did;
  node.log = step.logs?.[node.id] ?? node.log;
  node.voters = step.voters ?? node.voters;
  node.gone = false;
  node.silent = false;
  if (setsTerm) node.term = step.term;
  if (sign === "ask") node.votes = new Set([node.id]);
}

/** Applies a step to all nodes. @param {Actor[]} nodes @param {Step} step */
function advance(nodes, step) {
  const { role, losesOther, countsFor } = effectOf(step.what);
  const other = nodes.find(({ id }) => id === step.other);
  if (other && losesOther) other.gone = true;
  for (const node of nodes) {
    if (step.nodes.includes(node.id)) {
      act(node, step);
      if (other && other.role === countsFor) other.votes.add(node.id);
    } else if (node.role === "leader" && role === "pre-candidate") node.silent = true;
  }
}

/** Makes the winner the only leader. @param {Actor[]} nodes @param {Replay} replay */
function crown(nodes, replay) {
  for (const node of nodes) {
    if (node.id === replay.new) Object.assign(node, { role: "leader", term: replay.term });
    else if (node.role === "leader") node.role = "ex-leader";
  }
}

/** @param {Actor} node @param {Replay} replay @param {Step} step */
function notesOf(node, replay, step) {
  if (node.gone || node.silent) {
    const isTimed = node.id === replay.old && replay.steps[0].what === "last heard";
    return isTimed ? [`last heard ${duration(step.at / 1000)} ago`] : [];
  }
  const log = node.log === undefined ? [] : [`log ends at ${counted(node.log)}`];
  return node.did ? [node.did, ...log] : log;
}

/**
 * A node without a step may have been down, or not a member yet.
 * @param {Replay} replay
 * @param {number} id
 */
function firstRole(replay, id) {
  if (id === replay.old) return "leader";
  const takesPart = replay.steps.some(({ nodes, other }) => nodes.includes(id) || other === id);
  return takesPart ? "follower" : "no record";
}

/** @param {Replay} replay @param {number} place */
export function drawFrame(replay, place) {
  /** @type {Actor[]} */
  const actors = replay.nodes.map((id) => ({
    id,
    role: firstRole(replay, id),
    term: replay.old_term || replay.term - 1,
    votes: new Set(),
    voters: replay.nodes.length,
  }));
  const past = replay.steps.slice(0, place + 1);
  for (const step of past) advance(actors, step);
  if (past.some(({ what }) => what === "leads" || what === "follows")) crown(actors, replay);
  const step = replay.steps[place];
  const present = actors.filter((node) => !node.gone).map((node) => node.id);
  const messages = messagesOf(step, present);
  const nodes = actors.map((node) => ({
    ...node,
    notes: notesOf(node, replay, step),
    caption: node.role.endsWith("candidate") ? `${node.votes.size} of ${node.voters}` : undefined,
  }));
  const idle = nodes.flatMap(({ id: from }) =>
    nodes.filter(({ id }) => id > from).map(({ id: to }) => ({ from, to, faint: true })),
  );
  const links = [...idle, ...messages.map(({ from, to }) => ({ from, to }))];
  return drawRing({ label: step.text, nodes, links, messages });
}
