// Creates DOM elements. User data is always inserted as text, never as markup.

/** @typedef {string | number | boolean | null | undefined | ((event: any) => unknown)} Attribute */
/** @typedef {Record<string, Attribute>} Attributes */

const SVG = "http://www.w3.org/2000/svg";
/** The attributes that a drawing does not have: the user opens a section, and starts an action. */
const UNDRAWN = ["open", "aria-disabled"];

/** What a click on each element does. @type {WeakMap<EventTarget, (event: Event) => unknown>} */
const clicks = new WeakMap();

/** @param {EventTarget} target */
export const clickOf = (target) => clicks.get(target);

/**
 * @param {Element} made
 * @param {Attributes} attributes
 * @param {(Node | string)[]} children
 */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") {
      if (name === "click") clicks.set(made, value);
      else made.addEventListener(name, value);
    } else if (value !== false && value !== null && value !== undefined) {
      made.setAttribute(name, value === true ? "" : String(value));
    }
  }
  made.append(...children);
}

/**
 * Creates an HTML element. Attributes that are functions become event listeners, except
 * `click`, which press.js runs.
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
 * What a node stands for: its `data-id`, or else a button's label or a link's address.
 * @param {Node | null} node
 */
export function identityOf(node) {
  if (!(node instanceof Element)) return "";
  const own = node.tagName === "BUTTON" ? node.textContent : node.getAttribute("href");
  return `${node.tagName} ${node.getAttribute("data-id") ?? own ?? ""}`;
}

/**
 * Updates `there` to match `drawn`. An element is kept if it has the same identity, so the focus,
 * selections and clicks survive a redraw, and never pass to another thing. It also keeps its first
 * handlers, so its identity must name what those act on.
 * @param {ChildNode} there
 * @param {ChildNode} drawn
 */
export function morph(there, drawn) {
  if (there.isEqualNode(drawn)) return;
  if (there instanceof Text && drawn instanceof Text) {
    there.data = drawn.data;
    return;
  }
  const areElements = there instanceof Element && drawn instanceof Element;
  if (!areElements || identityOf(there) !== identityOf(drawn)) return there.replaceWith(drawn);
  for (const name of there.getAttributeNames()) {
    if (!drawn.hasAttribute(name) && !UNDRAWN.includes(name)) there.removeAttribute(name);
  }
  for (const name of drawn.getAttributeNames()) {
    const value = drawn.getAttribute(name) ?? "";
    if (there.getAttribute(name) !== value) there.setAttribute(name, value);
  }
  morphChildren(there, drawn);
}

/** @param {Element} there @param {Element} drawn */
function morphChildren(there, drawn) {
  const old = [...there.childNodes];
  const unused = Map.groupBy(old, identityOf);
  const children = [...drawn.childNodes].map((child) => {
    const kept = unused.get(identityOf(child))?.shift();
    if (kept) morph(kept, child);
    return kept ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  // A table keeps its order while the user aims at a button in it.
  if (there.matches("tbody:has(button:is(:hover, :focus-visible))")) {
    there.append(...children.filter((child) => !old.includes(child)));
    return;
  }
  const focused = /** @type {HTMLElement | null} */ (document.activeElement);
  let next = there.firstChild;
  for (const child of children) {
    if (child === next) next = child.nextSibling;
    else there.insertBefore(child, next);
  }
  // An element that has moved has lost the focus.
  if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
}

const NUMBERS = new Intl.NumberFormat("en");
const TIMES = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });

/** @param {number} number */
export const counted = (number) => NUMBERS.format(number);

/** @param {number} number @param {string} noun */
export const countOf = (number, noun, plural = `${noun}s`) =>
  `${counted(number)} ${number === 1 ? noun : plural}`;

/** @type {[string, number][]} */
const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
];

/** A time in the largest unit that fits twice, so that rounding loses little. @param {number} ms */
export function span(ms) {
  const [unit, size] = UNITS.find(([, length]) => ms >= 2 * length) ?? ["s", 1000];
  return `${counted(Math.round(Math.max(0, ms) / size))}\u00a0${unit}`;
}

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
