// Decides where the nodes of the ring stand, and how large the drawing is.

/** @typedef {{x: number, y: number}} Point the middle of the ring is at 0, 0 */
/** @typedef {Point & {reachX: number, reachY: number}} Area a box around a point */

const phone = matchMedia("(max-width: 520px)");

/**
 * Places `count` nodes. On a phone the ring is upright, so that its text stays readable.
 * @param {number} count
 * @returns {{points: Point[], viewBox: string}}
 */
export function layOut(count) {
  const growth = Math.max(1, count / 7);
  const radiusX = (phone.matches ? 170 : Math.min(260, 160 + 20 * count)) * growth;
  const radiusY = phone.matches ? 60 + 30 * count : Math.min(195, 135 + 10 * count) * growth;
  const points = Array.from({ length: count }, (_, place) => {
    const angle = (place / count) * 2 * Math.PI;
    return { x: Math.round(radiusX * Math.sin(angle)), y: Math.round(-radiusY * Math.cos(angle)) };
  });
  // The margins leave room for a node and its notes.
  const side = radiusX + (phone.matches ? 76 : 90);
  const top = -radiusY - 112;
  const bottom = Math.max(-radiusY, ...points.map((point) => point.y)) + 112;
  return { points, viewBox: `${-side} ${top} ${2 * side} ${bottom - top}` };
}

/** Breaks a note into lines that do not reach the next node's notes. @param {string} note */
export function wrap(note) {
  const width = phone.matches ? 17 : 26;
  /** @type {string[]} */
  const lines = [];
  for (const word of note.split(" ")) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && longer.length <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}

/**
 * The point that is `distance` away from `a` on the way to `b`.
 * @param {Point} a
 * @param {Point} b
 * @param {number} distance
 * @returns {Point}
 */
export function towards(a, b, distance) {
  const part = distance / Math.hypot(b.x - a.x, b.y - a.y);
  return { x: Math.round(a.x + (b.x - a.x) * part), y: Math.round(a.y + (b.y - a.y) * part) };
}

/**
 * A place on or beside the link from `a` to `b` where a label covers nothing, if there is one.
 * @param {Point} a
 * @param {Point} b
 * @param {Area[]} taken
 */
export function freeSpot(a, b, taken) {
  const [upper, lower] = a.y <= b.y ? [a, b] : [b, a];
  const length = Math.hypot(b.x - a.x, b.y - a.y);
  const spots = [0.5, 0.35, 0.65].map((part) => towards(upper, lower, part * length));
  if (!phone.matches) spots.push(towards(spots[0], { x: 0, y: 0 }, 30));
  return spots.find(({ x, y }) =>
    taken.every((it) => Math.abs(it.x - x) > it.reachX || Math.abs(it.y - y) > it.reachY),
  );
}
