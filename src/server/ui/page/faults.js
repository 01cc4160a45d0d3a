// Describes the faults that the playground has injected.

/**
 * @typedef {{running: number[], paused: number[], cuts: [from: number, to: number][],
 *   delays_ms: Record<string, number>, disks: Record<string, string>}} Faults
 */

/** @type {Faults} */
export const NOTHING_RUNS = { running: [], paused: [], cuts: [], delays_ms: {}, disks: {} };

/** @type {Record<string, string>} */
const DISKS = { slow: "slow disk", full: "full disk", fails: "failing disk" };

/** @param {Faults | undefined} faults @param {number} id */
export const isStopped = (faults, id) => faults !== undefined && !faults.running.includes(id);

/** The faults of a node that `heal` repairs. @param {Faults} faults @param {number} id */
function repairable({ delays_ms, disks }, id) {
  return [DISKS[disks[id]], delays_ms[id] ? `${delays_ms[id]} ms delay` : ""].filter(Boolean);
}

/** The signs for a node on the ring. @param {Faults | undefined} faults @param {number} id */
export function faultSigns(faults, id) {
  if (!faults) return [];
  return [...(faults.paused.includes(id) ? ["paused"] : []), ...repairable(faults, id)];
}

/**
 * Which directions of the link from `a` to `b` are cut.
 * @param {Faults | undefined} faults
 * @param {number} a
 * @param {number} b
 * @returns {"both" | "forth" | "back" | undefined}
 */
export function cutOf(faults, a, b) {
  const forth = faults?.cuts.some(([from, to]) => from === a && to === b);
  const back = faults?.cuts.some(([from, to]) => from === b && to === a);
  if (forth) return back ? "both" : "forth";
  return back ? "back" : undefined;
}

/** How many faults `heal` would repair. @param {Faults} faults @param {number[]} ids */
export function countRepairable(faults, ids) {
  const links = new Set(faults.cuts.map((ends) => ends.toSorted().join()));
  return links.size + ids.flatMap((id) => repairable(faults, id)).length;
}
