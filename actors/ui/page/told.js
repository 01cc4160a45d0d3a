// What came of something that was done here: a line that goes by itself.

/** For so long it is there. */
const MOMENT = 8000;
let timer = 0;

/** @param {string} text @param {boolean} [isBad] */
export function tell(text, isBad = false) {
  const line = /** @type {HTMLElement} */ (document.getElementById("told"));
  line.textContent = text;
  line.className = isBad ? "bad" : "good";
  clearTimeout(timer);
  timer = setTimeout(() => { line.textContent = ""; }, MOMENT);
}
