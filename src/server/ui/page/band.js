// Draws a band for each node: what it did in the last minutes.

import { clock, element, shape } from "./draw.js";
import { duration } from "./events.js";

/** @typedef {[from: number, state: string]} Mark */
/** @typedef {{from: number, to: number, state: string}} Period */

const STATES = new Map([
  ["leads", "leads"],
  ["follows", "follows"],
  ["asks", "asks for votes"],
  ["waits", "has no leader"],
  ["away", "out of reach"],
  ["unknown", "not known"],
]);
/** The possible lengths of a band, in seconds. The shortest that fits all known data is used. */
const SPANS = [30, 60, 120, 300];
/** The least width of a period, in percent. An election takes only milliseconds. */
const THINNEST = 0.6;

/** @param {Mark[]} marks @param {number} start @param {number} now @returns {Period[]} */
function periodsOf(marks, start, now) {
  return marks
    .map(([from, state], place) => ({ from, to: marks[place + 1]?.[0] ?? now, state }))
    .filter(({ to }) => to > start);
}

/** @param {Period} period */
const describe = ({ from, to, state }) =>
  `${STATES.get(state) ?? state} from ${clock(from)}, for ${duration(Math.max(0, to - from))}`;

/** @param {string} id @param {Mark[]} marks @param {number} start @param {number} now */
function drawBand(id, marks, start, now) {
  const percent = (/** @type {number} */ at) => (Math.max(0, at - start) / (now - start)) * 100;
  const periods = periodsOf(marks, start, now);
  const label = `n${id}: ${periods.slice(-4).map(describe).join("; ") || "not known"}`;
  const isAlarming = (/** @type {Period} */ { state }) => state === "asks" || state === "away";
  // Alarming periods are drawn last, so that their neighbours do not cover the short ones.
  periods.sort((a, b) => Number(isAlarming(a)) - Number(isAlarming(b)));
  const parts = periods.map((period) => {
    const left = Math.min(100 - THINNEST, percent(period.from));
    const width = Math.max(THINNEST, percent(period.to) - left);
    const word = STATES.get(period.state) ?? "";
    return shape(
      "g",
      { "data-state": period.state },
      shape("title", {}, `n${id} ${describe(period)}`),
      shape("rect", { x: `${left.toFixed(1)}%`, width: `${width.toFixed(1)}%`, height: "100%" }),
      shape(
        "text",
        { x: `${(left + width / 2).toFixed(1)}%`, y: "50%" },
        width > word.length * 2.4 ? word : "",
      ),
    );
  });
  return [
    element("b", { "aria-hidden": "true" }, `n${id}`),
    shape("svg", { role: "img", "aria-label": label, "data-band": id }, ...parts),
  ];
}

/** @param {import("./recent-history.js").RecentHistory | undefined} story */
export function drawBands(story) {
  if (!story?.bands) return element("div");
  const { now } = story;
  const bands = Object.entries(story.bands);
  const oldest = Math.min(now, ...bands.map(([, marks]) => marks[0]?.[0] ?? now));
  const span = SPANS.find((seconds) => seconds * 1000 >= now - oldest) ?? Math.max(...SPANS);
  const length = span <= 60 ? `${span} seconds` : `${span / 60} minutes`;
  const legend = [...STATES].map(([state, word]) => element("span", { "data-state": state }, word));
  return element(
    "div",
    {},
    element("h2", {}, `The last ${length}`, element("small", {}, "now is on the right")),
    element(
      "div",
      { class: "bands" },
      ...bands.flatMap(([id, marks]) => drawBand(id, marks, now - span * 1000, now)),
      element("p", { "aria-hidden": "true" }, ...legend),
    ),
  );
}
