// Replays the last failover step by step. A replay can be saved to a file and opened later.

import { clock, element } from "./draw.js";
import { effectOf } from "./events.js";
import { drawRing, messagesOf } from "./ring.js";
import { notify } from "./notice.js";

/**
 * @typedef {{at: number, nodes: number[], what: string, other: number, term: number, text: string}}
 *   Step
 * @typedef {{began_ms: number, old: number, new: number, term: number, nodes: number[],
 *   steps: Step[]}} Film
 */

/** How long a step is shown. */
const PAUSE = 1400;

/** @param {unknown} film @returns {film is Film} */
function isFilm(film) {
  const { steps, nodes } = /** @type {Partial<Film>} */ (film ?? {});
  const isStep = (/** @type {Step} */ step) =>
    typeof step?.text === "string" && Number.isFinite(step?.at) && Array.isArray(step?.nodes);
  return (
    Array.isArray(steps) &&
    steps.length > 0 &&
    steps.every(isStep) &&
    Array.isArray(nodes) &&
    nodes.every(Number.isFinite)
  );
}

/** The nodes as they were after a step. @param {Film} film @param {number} place */
function ringAt(film, place) {
  const nodes = new Map(
    film.nodes.map((id) => [
      id,
      { id, role: id === film.old ? "leader" : "follower", term: film.term - 1, gone: false },
    ]),
  );
  const events = film.steps
    .slice(0, place + 1)
    .flatMap((step) => step.nodes.map((id) => ({ ...step, id })));
  for (const { id, what, other, term } of events) {
    const node = nodes.get(id);
    if (!node) continue;
    const effect = effectOf(what);
    if (effect.losesOther) Object.assign(nodes.get(other) ?? {}, { gone: true });
    if (effect.role) node.role = effect.role;
    if (effect.setsTerm) node.term = term;
    if (effect.isBack) node.gone = false;
  }
  const step = film.steps[place];
  const messages = messagesOf(
    step,
    film.nodes.filter((id) => !nodes.get(id)?.gone),
  );
  const links = messages.map(({ from, to }) => ({ from, to }));
  return drawRing({ label: step.text, nodes: [...nodes.values()], links, messages });
}

/** @param {number} micros */
const after = (micros) => `${(micros / 1000).toFixed(micros < 10_000 ? 1 : 0)} ms`;

/** @param {Film} film */
function save(film) {
  const address = URL.createObjectURL(
    new Blob([JSON.stringify(film, null, 1)], { type: "application/json" }),
  );
  element("a", { href: address, download: `failover-term-${film.term}.json` }).click();
  setTimeout(() => URL.revokeObjectURL(address), 1000);
}

/**
 * Plays a film in `view`.
 * @param {HTMLElement} view
 * @param {Film} film
 * @returns {() => void} a function that stops the film
 */
function play(view, film) {
  const ring = element("section", { class: "ring" });
  const steps = film.steps.map((step, place) =>
    element(
      "li",
      {
        click: () => {
          pause();
          show(place);
        },
      },
      element("time", {}, after(step.at)),
      element("span", {}, step.text),
    ),
  );
  const slider = /** @type {HTMLInputElement} */ (
    element("input", {
      type: "range",
      min: 0,
      max: film.steps.length - 1,
      value: 0,
      "aria-label": "Step",
      input: () => {
        pause();
        show(Number(slider.value));
      },
    })
  );
  const button = element(
    "button",
    { class: "first", click: () => (timer ? pause() : start()) },
    "❚❚",
  );
  const note = element("span", { class: "soft" });
  let place = 0;
  let timer = 0;

  /** @param {number} next */
  function show(next) {
    place = Math.min(film.steps.length - 1, Math.max(0, next));
    slider.value = String(place);
    slider.setAttribute("aria-valuetext", film.steps[place].text);
    ring.replaceChildren(ringAt(film, place));
    steps.forEach((row, index) => {
      row.className = index < place ? "done" : index === place ? "now" : "";
    });
    steps[place].scrollIntoView({ block: "nearest" });
    note.textContent = `${after(film.steps[place].at)} of ${after(film.steps.at(-1)?.at ?? 0)}`;
  }
  function pause() {
    clearInterval(timer);
    timer = 0;
    button.textContent = "▶";
    button.setAttribute("aria-label", "Play");
  }
  function start() {
    if (place === film.steps.length - 1) show(0);
    button.textContent = "❚❚";
    button.setAttribute("aria-label", "Pause");
    timer = setInterval(() => (place === film.steps.length - 1 ? pause() : show(place + 1)), PAUSE);
  }

  view.replaceChildren(
    element(
      "div",
      { class: "two" },
      ring,
      element(
        "section",
        { class: "scrolls" },
        element(
          "h2",
          {},
          `The ${film.old ? "failover" : "election"} of ${clock(film.began_ms)}`,
          element("small", {}, "from the events of all nodes, on one clock"),
        ),
        element("ol", { class: "steps" }, ...steps),
      ),
    ),
    element(
      "div",
      { class: "controls" },
      element(
        "button",
        {
          "aria-label": "One step back",
          click: () => {
            pause();
            show(place - 1);
          },
        },
        "◀",
      ),
      button,
      element(
        "button",
        {
          "aria-label": "One step forward",
          click: () => {
            pause();
            show(place + 1);
          },
        },
        "▶❙",
      ),
      slider,
      note,
      element("button", { click: () => save(film) }, "Save as a file"),
      opener(view),
      element("a", { class: "button", href: "#cluster" }, "Back to now"),
    ),
  );
  show(0);
  if (matchMedia("(prefers-reduced-motion: reduce)").matches) pause();
  else start();
  return pause;
}

/** Stops the film that is playing. */
let stop = () => {};

/** A button that opens a saved film. @param {HTMLElement} view */
function opener(view) {
  const file = /** @type {HTMLInputElement} */ (
    element("input", { type: "file", accept: ".json", hidden: true, change: open })
  );
  async function open() {
    const text = (await file.files?.[0]?.text()) ?? "";
    let film = null;
    try {
      film = JSON.parse(text);
    } catch {
      /* reported below */
    }
    if (!isFilm(film)) return notify("This file contains no saved film of a failover.", "bad");
    stop();
    stop = play(view, film);
  }
  return element("span", {}, element("button", { click: () => file.click() }, "Open a file"), file);
}

/**
 * Fetches the film and plays it.
 * @param {HTMLElement} view
 * @param {import("./nodes.js").Nodes} nodes
 */
export async function showFilm(view, nodes) {
  view.replaceChildren(element("p", { class: "soft" }, "Asking all nodes what happened…"));
  try {
    stop = play(view, await nodes.json("/ui/film"));
  } catch (error) {
    view.replaceChildren(
      element("p", {}, String(/** @type {Error} */ (error).message)),
      opener(view),
    );
  }
}

export const endFilm = () => stop();
