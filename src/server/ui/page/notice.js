// The status line that shows the result of an action for a few seconds.

/** How long the line is shown, in milliseconds. */
const MOMENT = 8000;
let timer = 0;

/** @param {string} text @param {"good" | "bad" | "soft"} [style] */
export function notify(text, style = "good") {
  const line = /** @type {HTMLElement} */ (document.getElementById("told"));
  line.textContent = text;
  line.className = style;
  clearTimeout(timer);
  timer = setTimeout(() => {
    line.textContent = "";
  }, MOMENT);
}
