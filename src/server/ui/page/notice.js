// The status line that shows the result of an action.

/** How long the line is shown, in milliseconds. A failure takes longer to read. */
const MOMENTS = { good: 8000, soft: 8000, bad: 30_000, pending: 120_000 };
let timer = 0;

/** @param {string} text @param {keyof typeof MOMENTS} [style] */
export function notify(text, style = "good") {
  const line = /** @type {HTMLElement} */ (document.getElementById("told"));
  line.textContent = text;
  line.className = style;
  clearTimeout(timer);
  timer = setTimeout(() => {
    line.textContent = "";
  }, MOMENTS[style]);
}
