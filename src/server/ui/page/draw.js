// Creates DOM elements. User data is always inserted as text, never as markup.

/** @typedef {string | number | boolean | null | undefined | ((event: any) => void)} Attribute */
/** @typedef {Record<string, Attribute>} Attributes */

const SVG = "http://www.w3.org/2000/svg";

/**
 * @param {Element} made
 * @param {Attributes} attributes
 * @param {(Node | string)[]} children
 */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") made.addEventListener(name, value);
    else if (value !== false && value !== null && value !== undefined) {
      made.setAttribute(name, value === true ? "" : String(value));
    }
  }
  made.append(...children);
}

/**
 * Creates an HTML element. Attributes that are functions become event listeners.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {...(Node | string)} children
 * @returns {HTMLElement}
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  fill(made, attributes, children);
  return made;
}

/**
 * Creates an SVG element.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {...(Node | string)} children
 * @returns {SVGElement}
 */
export function shape(tag, attributes = {}, ...children) {
  const made = document.createElementNS(SVG, tag);
  fill(made, attributes, children);
  return made;
}

/**
 * Updates `there` to match `drawn`. Unchanged elements are kept, so the focus, selections, clicks
 * and animations survive a redraw.
 * @param {ChildNode} there
 * @param {ChildNode} drawn
 */
export function morph(there, drawn) {
  if (there.isEqualNode(drawn)) return;
  if (there instanceof Text && drawn instanceof Text) {
    if (there.data !== drawn.data) there.data = drawn.data;
    return;
  }
  if (!(there instanceof Element && drawn instanceof Element) || there.tagName !== drawn.tagName) {
    there.replaceWith(drawn);
    return;
  }
  for (const name of there.getAttributeNames()) {
    // The user sets `open`, by expanding a section.
    if (!drawn.hasAttribute(name) && name !== "open") there.removeAttribute(name);
  }
  for (const name of drawn.getAttributeNames()) {
    const value = drawn.getAttribute(name) ?? "";
    if (there.getAttribute(name) !== value) there.setAttribute(name, value);
  }
  const old = [...there.childNodes];
  const fresh = [...drawn.childNodes];
  fresh.forEach((child, place) => {
    if (old[place]) morph(old[place], child);
    else there.append(child);
  });
  old.slice(fresh.length).forEach((child) => child.remove());
}

const NUMBERS = new Intl.NumberFormat("en");
const TIMES = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });

/** @param {number} number */
export const counted = (number) => NUMBERS.format(number);

/** @param {number} number @param {string} noun */
export const countOf = (number, noun) => `${counted(number)} ${noun}${number === 1 ? "" : "s"}`;

/** @param {number} ms since 1970 */
export const clock = (ms) => (Number.isNaN(new Date(ms).getTime()) ? "?" : TIMES.format(ms));

/** @param {number} term */
export const colour = (term) => `t${term % 6}`;

/**
 * A small curve with its name and newest value.
 * @param {string} name
 * @param {string} unit
 * @param {(number | null)[]} values null where nothing was measured, which leaves a gap
 */
export function curve(name, unit, values) {
  const last = values.at(-1) ?? null;
  return element(
    "figure",
    {},
    element("figcaption", {}, name, element("b", {}, last === null ? "–" : rounded(last)), unit),
    shape(
      "svg",
      { viewBox: "0 0 120 36", preserveAspectRatio: "none", "aria-hidden": "true" },
      ...stretches(values).flatMap(drawStretch),
    ),
  );
}

/** @param {number} value */
const rounded = (value) =>
  value < 10 ? value.toFixed(1).replace(".0", "") : counted(Math.round(value));

/** The points of a curve, split at its gaps. @param {(number | null)[]} values */
function stretches(values) {
  const top = Math.max(1e-9, ...values.map(Number)) * 1.15;
  const step = 120 / Math.max(1, values.length - 1);
  /** @type {string[][][]} */
  const found = [[]];
  values.forEach((value, place) => {
    if (value === null) found.push([]);
    else found.at(-1)?.push([(place * step).toFixed(1), (34 - (value / top) * 32).toFixed(1)]);
  });
  return found.filter((points) => points.length > 0);
}

/** @param {string[][]} points */
function drawStretch(points) {
  const last = points[points.length - 1];
  // With its last point twice, a single measurement shows as a dot.
  const line = [...points, last].join(" ");
  return [
    shape("polyline", { class: "area", points: `${points[0][0]},36 ${line} ${last[0]},36` }),
    shape("polyline", { class: "curve", points: line }),
  ];
}
