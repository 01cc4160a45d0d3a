// The one handler of clicks and keys. A press runs the action that the user saw, and runs it once.
//
// The first press often changes what is under the pointer or has the focus, so a repeat cannot be
// told by its target. It is told by the hand: the pointer has stayed, or no other key was pressed.

import { clickOf, identityOf } from "./draw.js";
import { notify } from "./notice.js";

const CONTROLS = "button, summary, a[href], [role=button]";
const MODIFIERS = ["Control", "Meta", "Shift", "Alt"];
/** For how long another press is a repeat, in milliseconds. A slow double click takes 500. */
const REPEAT_MS = 800;
/** How far a hand that means to stay may move the pointer, in pixels. */
const STILL = 12;

/** @typedef {{x: number, y: number, control: Element | null}} Spot */

/** The last press of each kind, until the hand does something else. */
const last = {
  /** @type {(Spot & {time: number}) | undefined} */
  click: undefined,
  /** After a click, too, a key would reach whatever has the focus by then. */
  time: -Infinity,
  isPointed: false,
};
/** Where the pointer rests, and when a redraw last put another control there. */
let rest = /** @type {(Spot & {changedAt: number}) | undefined} */ (undefined);

/** @param {Event} event */
const controlOf = ({ target }) => (target instanceof Element ? target.closest(CONTROLS) : null);

/** @param {MouseEvent} event @returns {Spot} */
const spotOf = (event) => ({ x: event.clientX, y: event.clientY, control: controlOf(event) });

/** @param {Spot} a @param {Spot} b */
const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/** @param {Event} event @param {number} [time] */
const follows = (event, time = -Infinity) => event.timeStamp - time < REPEAT_MS;

/** Such a control, as for the next page, changes nothing in the cluster. @param {Event} event */
const mayRepeat = (event) => controlOf(event)?.hasAttribute("data-repeats");

/** @param {Event} event */
function drop(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

/** Browsers also send `pointerover` if the page has moved. @param {PointerEvent} event */
function onPointer(event) {
  const spot = spotOf(event);
  const { click } = last;
  const hasLeft = click && (!spot.control || spot.control !== click.control);
  if (hasLeft && distance(spot, click) > STILL) last.click = undefined;
  if (!rest || distance(spot, rest) > STILL || event.pointerType === "touch") {
    rest = { ...spot, changedAt: -Infinity };
    return;
  }
  const isOther = spot.control && identityOf(spot.control) !== identityOf(rest.control);
  if (isOther && distance(spot, rest) < 1) rest.changedAt = event.timeStamp;
  Object.assign(rest, spot);
}

/** @param {MouseEvent} event */
function screenClick(event) {
  // A click that a key has caused has no place. One from a script stands for a screened key.
  const isPointed = event.detail > 0;
  const isRepeat = follows(event, isPointed ? last.click?.time : last.time);
  if (!controlOf(event) && !(isPointed && isRepeat)) {
    if (isPointed) last.time = -Infinity;
    return;
  }
  if (mayRepeat(event)) return;
  last.time = event.timeStamp;
  last.isPointed = isPointed;
  if (isPointed) last.click = { ...spotOf(event), time: event.timeStamp };
  if (isRepeat && event.isTrusted) return drop(event);
  if (isPointed && follows(event, rest?.changedAt)) {
    drop(event);
    notify("The page changed under the pointer, so that click did nothing.", "soft");
  }
}

/** Whether a key only types text, and so cannot repeat a click. @param {KeyboardEvent} event */
function isTyping({ target, key, ctrlKey, metaKey }) {
  if (ctrlKey || metaKey) return false;
  const isLine = target instanceof HTMLInputElement && target.selectionEnd !== null;
  return target instanceof HTMLTextAreaElement || (isLine && key === " ");
}

/** @param {KeyboardEvent} event */
function screenKey(event) {
  if (MODIFIERS.includes(event.key) || mayRepeat(event)) return;
  if ((event.key !== "Enter" && event.key !== " ") || (last.isPointed && isTyping(event))) {
    last.time = -Infinity;
    return;
  }
  const isHeld = event.repeat && (controlOf(event) || event.ctrlKey || event.metaKey);
  if (follows(event, last.time)) last.time = event.timeStamp;
  else if (!isHeld) return;
  drop(event);
}

/** Runs the action of the clicked element, unless it is still running. @param {MouseEvent} event */
async function act(event) {
  const target = /** @type {Element | undefined} */ (event.composedPath().find(clickOf));
  if (!target || target.ariaDisabled) return;
  const work = clickOf(target)?.(event);
  if (!(work instanceof Promise)) return;
  target.ariaDisabled = "true";
  await work.finally(() => target.removeAttribute("aria-disabled"));
}

export function handlePresses() {
  for (const type of /** @type {const} */ (["pointerover", "pointermove", "pointerdown"])) {
    addEventListener(type, onPointer, true);
  }
  // Scrolling moves the page under the pointer as the user wishes.
  addEventListener("wheel", () => (rest = last.click = undefined), { passive: true });
  addEventListener("input", () => (last.time = -Infinity), true);
  addEventListener("keydown", screenKey, true);
  addEventListener("click", screenClick, true);
  addEventListener("click", act);
}
