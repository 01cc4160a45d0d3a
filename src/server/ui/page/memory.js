// A node forgets its events when it exits. An open page fills those gaps with what it saw before.

/** @typedef {import("./recent-history.js").RecentHistory} RecentHistory */
/** @typedef {import("./band.js").Mark} Mark */

/** The most failovers, and the most marks of a band, that are kept. */
const FAILOVERS = 60;
const MARKS = 600;
/** Two reports of one term that are more milliseconds apart come from different clusters. */
const SAME_TIME = 60_000;

/** @type {Required<RecentHistory>} */
let known = { now: 0, entries: {}, bands: {} };

/** @param {Mark[]} marks @param {Mark[]} earlier */
function fillGaps(marks, earlier) {
  /** @type {Mark[]} */
  const all = [[0, "unknown"], ...marks];
  const filled = all.flatMap((mark, place) => {
    const [from, state] = mark;
    if (state !== "unknown") return [mark];
    const to = all[place + 1]?.[0] ?? Infinity;
    /** @type {Mark} */
    const first = [from, earlier.findLast(([at]) => at <= from)?.[1] ?? state];
    return [first, ...earlier.filter(([at]) => from < at && at < to)];
  });
  return filled.filter(([, state], place) => state !== (filled[place - 1]?.[1] ?? "unknown"));
}

/** Of two reports of a failover, keeps the one with more witnesses. @param {RecentHistory} story */
function keepFailovers(story) {
  const entries = structuredClone(story.entries ?? {});
  const failovers = Object.entries(known.entries).filter(([, entry]) => entry.term);
  failovers.sort(([, a], [, b]) => b.at - a.at);
  for (const [key, old] of failovers.slice(0, FAILOVERS)) {
    const fresh = entries[key] ?? { at: old.at };
    const isSame = Math.abs(fresh.at - old.at) < SAME_TIME;
    if (isSame && (fresh.witnesses ?? 0) < (old.witnesses ?? 0)) entries[key] = old;
  }
  return entries;
}

/** Adds the latest history from a node to what the page knows. @param {RecentHistory} [story] */
export function remember(story) {
  if (!story?.bands) return;
  const bands = Object.entries(story.bands).map(([id, marks]) => {
    const earlier = (known.bands[id] ?? []).slice(-MARKS);
    return [id, fillGaps(marks, [...earlier, [known.now, "unknown"]])];
  });
  known = { now: story.now, entries: keepFailovers(story), bands: Object.fromEntries(bands) };
}

export const remembered = () => known;
