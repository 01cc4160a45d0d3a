// Estimates how far a node's log is behind in time, from how the longest log grew.

import { counted } from "./draw.js";

/** Under load, a few entries are always on their way. A lag below this many ms is not shown. */
const NORMAL = 100;
/** After a gap of this many ms between updates, the samples no longer tell when entries came. */
const GAP = 2500;
const SAMPLES = 1200;

/** When the longest log had which length. @type {{at: number, last: number}[]} */
let samples = [];

/** Records the length of the longest log. @param {number} last @param {number} at in ms */
export function recordGrowth(last, at = performance.now()) {
  const newest = samples.at(-1);
  if (newest && (last < newest.last || at - newest.at > GAP)) samples = [];
  // An update may repeat the previous report, which says nothing about the time since.
  else if (newest?.last === last && at - newest.at < 900) return;
  samples.push({ at, last });
  if (samples.length > SAMPLES) samples.shift();
}

/** An entry's age in ms, unless it is older than the samples. @param {number} index */
function ageOf(index) {
  const place = samples.findIndex((sample) => sample.last >= index);
  if (place < 1) return undefined;
  const before = samples[place - 1];
  const after = samples[place];
  const part = (index - before.last) / (after.last - before.last);
  return samples[samples.length - 1].at - (before.at + (after.at - before.at) * part);
}

/** How far a log that ends at `own` is behind. @param {number} own @param {number} last */
export function behind(own, last) {
  const missing = last - own;
  const age = ageOf(own + 1);
  if (missing <= 0 || (age !== undefined && age < NORMAL)) return "up to date";
  const entries = `${counted(missing)} ${missing === 1 ? "entry" : "entries"}`;
  if (age === undefined) return `${entries} behind`;
  return `${entries}, ${(age / 1000).toFixed(1)} s behind`;
}
