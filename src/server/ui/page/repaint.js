// Decides when the page is painted, which is most of its cost. News is drawn at once, counters
// once a second, and the dots move in a few steps a second instead of on every frame.

/** The fields of an update that change all the time in a healthy cluster. */
const COUNTERS = new Set([
  ...["commit", "applied", "last", "terms", "heard", "peers", "trip", "trips", "write", "sync"],
  ...["revision", "keys", "memory", "cpu", "state", "log", "free"],
  ...["now", "proof", "acknowledged", "reads"],
]);
/** The steps of the dots in a second. */
const STEPS = 4;
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/**
 * Whether an update changes only counters, so that drawing it can wait for the next second.
 * @param {Record<string, any>} changes
 * @returns {boolean}
 */
export function isRoutine(changes) {
  return Object.entries(changes).every(
    ([name, value]) => COUNTERS.has(name) || (value?.constructor === Object && isRoutine(value)),
  );
}

/** @param {number} step */
function moveDots(step) {
  if (document.hidden || reducedMotion.matches || document.body.classList.contains("old")) return;
  // CSS turns the step into an offset. The step is stored on `body`, which redraws do not touch.
  if (document.querySelector(".flow")) document.body.dataset.step = String(step);
}

/** Moves the dots, and calls `eachSecond` in the same frame. @param {() => void} eachSecond */
export function startPace(eachSecond) {
  let step = 0;
  setInterval(() => {
    step = (step + 1) % STEPS;
    moveDots(step);
    // In a hidden tab, browsers run timers at most once a second.
    if (step === 0 || document.hidden) eachSecond();
  }, 1000 / STEPS);
}
