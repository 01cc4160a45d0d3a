// Finds the lines that two texts have in common, with a bounded amount of work.
//
// Myers's algorithm ("An O(ND) Difference Algorithm and Its Variations") finds the fewest changes.
// If there are too many for it, the lines that occur once in each text divide the problem. What is
// left when the work is used up counts as changed, so the result is always a correct comparison.

/** The most changes that one search looks for. Its memory grows with their square. */
const MOST_CHANGES = 1500;
/** The most steps of all searches together. One search may take half. */
const STEPS = 20_000_000;

/**
 * For each line of `after`, the index of the same line in `before`, or -1. The indexes ascend.
 * @param {string[]} before
 * @param {string[]} after
 */
export function matchLines(before, after) {
  /** @type {Map<string, number>} */
  const ids = new Map();
  const idOf = (/** @type {string} */ line) => ids.get(line) ?? ids.set(line, ids.size).size - 1;
  const matcher = new Matcher(before.map(idOf), after.map(idOf));
  if (!matcher.match(0, before.length, 0, after.length)) matcher.matchBetweenUniqueLines();
  return matcher.matches;
}

/**
 * Like `matches`, but a changed line gets the index of the line that it replaces, if there is one.
 * @param {Int32Array} matches
 * @param {number} count the lines of the earlier text
 */
export function partnersOf(matches, count) {
  const kept = new Set(matches);
  let next = 0;
  return matches.map((match) => {
    if (match >= 0) next = match;
    else if (next >= count || kept.has(next)) return -1;
    return next++;
  });
}

class Matcher {
  #steps = STEPS;

  /** @param {number[]} before @param {number[]} after */
  constructor(before, after) {
    this.before = before;
    this.after = after;
    this.matches = new Int32Array(after.length).fill(-1);
  }

  /**
   * Matches [x, xEnd) of `before` with [y, yEnd) of `after`. Returns false if it gave up.
   * @param {number} x @param {number} xEnd @param {number} y @param {number} yEnd
   */
  match(x, xEnd, y, yEnd) {
    const { before, after, matches } = this;
    while (x < xEnd && y < yEnd && before[x] === after[y]) matches[y++] = x++;
    while (x < xEnd && y < yEnd && before[xEnd - 1] === after[yEnd - 1]) matches[--yEnd] = --xEnd;
    if (x === xEnd || y === yEnd) return true;
    const rounds = this.#search(before.slice(x, xEnd), after.slice(y, yEnd));
    if (!rounds) return false;
    // Walks the path backwards. Each round has one change, and then a run of equal lines.
    let diagonal = xEnd - x - (yEnd - y);
    for (let round = rounds.length - 1; round > 0; round -= 1) {
      const [start, from] = entryOf(rounds[round - 1], round, diagonal);
      for (let at = start; at < rounds[round][diagonal + round]; at += 1) {
        matches[y + at - diagonal] = x + at;
      }
      diagonal = from;
    }
    return true;
  }

  /**
   * For each number of changes, how far into `before` they reach on each diagonal.
   * @param {number[]} before @param {number[]} after their first lines differ
   */
  #search(before, after) {
    const rounds = [Int32Array.of(0)];
    const reserve = Math.max(0, this.#steps - STEPS / 2);
    for (let round = 1; round <= MOST_CHANGES && this.#steps > reserve; round += 1) {
      const reach = new Int32Array(2 * round + 1);
      rounds.push(reach);
      for (let diagonal = -round; diagonal <= round; diagonal += 2) {
        const [start] = entryOf(rounds[round - 1], round, diagonal);
        let x = start;
        while (x < before.length && before[x] === after[x - diagonal]) x += 1;
        this.#steps -= 1 + x - start;
        reach[diagonal + round] = x;
        if (x === before.length && x - diagonal === after.length) return rounds;
      }
    }
    return undefined;
  }

  matchBetweenUniqueLines() {
    const { before, after } = this;
    const inBefore = placesOf(before);
    const pairs = [...placesOf(after)]
      .map(([id, y]) => [inBefore.get(id) ?? -1, y])
      .filter(([x, y]) => x >= 0 && y >= 0);
    this.matches.fill(-1);
    let [x, y] = [0, 0];
    for (const [xEnd, yEnd] of longestAscending(pairs)) {
      this.match(x, xEnd, y, yEnd);
      this.matches[yEnd] = xEnd;
      [x, y] = [xEnd + 1, yEnd + 1];
    }
    this.match(x, before.length, y, after.length);
  }
}

/**
 * Where a round's path enters a diagonal, and from which neighbour.
 * @param {Int32Array} previous the round before @param {number} round @param {number} diagonal
 */
function entryOf(previous, round, diagonal) {
  const byAdding = diagonal < round ? previous[diagonal + round] : -1;
  const byRemoving = diagonal > -round ? previous[diagonal + round - 2] + 1 : -1;
  return byAdding >= byRemoving ? [byAdding, diagonal + 1] : [byRemoving, diagonal - 1];
}

/** The index of each line, or -1 if it is repeated. @param {number[]} ids */
function placesOf(ids) {
  /** @type {Map<number, number>} */
  const places = new Map();
  ids.forEach((id, at) => places.set(id, places.has(id) ? -1 : at));
  return places;
}

/** The longest selection of pairs whose first numbers ascend. @param {number[][]} pairs */
function longestAscending(pairs) {
  /** For each length, the best selection's last pair. @type {number[]} */
  const ends = [];
  const previous = pairs.map(([x], at) => {
    let [low, high] = [0, ends.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (pairs[ends[middle]][0] < x) low = middle + 1;
      else high = middle;
    }
    ends[low] = at;
    return low > 0 ? ends[low - 1] : -1;
  });
  const chosen = [];
  for (let at = ends.at(-1) ?? -1; at >= 0; at = previous[at]) chosen.push(pairs[at]);
  return chosen.reverse();
}
