// Makes elements. What users have written is only ever text: no string becomes markup anywhere.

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
 * An element of the page; functions among the attributes listen.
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
 * An element of a drawing.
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
 * Makes what is there like what was drawn anew, and leaves alone what is the same: so the focus, a selection, a click
 * and movement outlive each change.
 * @param {ChildNode} there
 * @param {ChildNode} drawn
 */
export function morph(there, drawn) {
  if (there instanceof Text && drawn instanceof Text) {
    if (there.data !== drawn.data) there.data = drawn.data;
    return;
  }
  if (!(there instanceof Element && drawn instanceof Element) || there.tagName !== drawn.tagName) {
    there.replaceWith(drawn);
    return;
  }
  for (const { name } of [...there.attributes]) {
    // Whoever looks has opened it.
    if (!drawn.hasAttribute(name) && name !== "open") there.removeAttribute(name);
  }
  for (const { name, value } of drawn.attributes) {
    if (there.getAttribute(name) !== value) there.setAttribute(name, value);
  }
  const [old, fresh] = [[...there.childNodes], [...drawn.childNodes]];
  fresh.forEach((child, place) => {
    if (old[place]) morph(old[place], child);
    else there.append(child);
  });
  old.slice(fresh.length).forEach((child) => child.remove());
}

/** @param {number} number */
export const counted = (number) => number.toLocaleString("en");

/** @param {number} ms since 1970 */
export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");

/** @param {number} term */
export const colour = (term) => `t${term % 6}`;

/**
 * A small curve with its name and newest value.
 * @param {string} name
 * @param {string} unit
 * @param {number[]} values
 */
export function curve(name, unit, values) {
  const top = Math.max(1e-9, ...values) * 1.15;
  const points = values.map((value, place) => {
    const x = (place / Math.max(1, values.length - 1)) * 120;
    return `${x.toFixed(1)},${(34 - (value / top) * 32).toFixed(1)}`;
  });
  const last = values.at(-1) ?? 0;
  const shown = last < 10 ? last.toFixed(1).replace(".0", "") : counted(Math.round(last));
  return element("figure", {},
    element("figcaption", {}, name, element("b", {}, shown), unit),
    shape("svg", { viewBox: "0 0 120 36", preserveAspectRatio: "none", "aria-hidden": "true" },
      shape("polyline", { class: "area", points: `0,36 ${points.join(" ")} 120,36` }),
      shape("polyline", { class: "curve", points: points.join(" ") })));
}
