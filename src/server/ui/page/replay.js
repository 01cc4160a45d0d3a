// The Replay view: fetches the film of a failover, saves it to a file, or opens a saved one.

import { element } from "./draw.js";
import { overrideHeader } from "./header.js";
import { notify } from "./notice.js";
import { Player } from "./player.js";

/** @typedef {import("./frame.js").Film} Film */

/** @type {Player | undefined} */
let player;

/** @param {unknown} film @returns {film is Film} */
function isFilm(film) {
  const { steps, nodes } = /** @type {Partial<Film>} */ (film ?? {});
  const isStep = (/** @type {import("./frame.js").Step} */ step) =>
    typeof step?.text === "string" && Number.isFinite(step?.at) && Array.isArray(step?.nodes);
  return (
    Array.isArray(steps) &&
    steps.length > 0 &&
    steps.every(isStep) &&
    Array.isArray(nodes) &&
    nodes.every(Number.isFinite)
  );
}

/** @param {Film} film */
function save(film) {
  const address = URL.createObjectURL(
    new Blob([JSON.stringify(film, null, 1)], { type: "application/json" }),
  );
  element("a", { href: address, download: `failover-term-${film.term}.json` }).click();
  setTimeout(() => URL.revokeObjectURL(address), 1000);
}

/** @param {HTMLElement} view @param {Film} film */
function play(view, film) {
  player?.pause();
  player = new Player(film);
  player.open(view, [
    element("button", { click: () => save(film) }, "Save as a file"),
    opener(view),
    element("a", { class: "button", href: "#cluster" }, "Back to now"),
  ]);
}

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
    if (!isFilm(film)) return notify("This file contains no saved replay of a failover.", "bad");
    play(view, film);
  }
  return element("span", {}, element("button", { click: () => file.click() }, "Open a file"), file);
}

/**
 * Plays the last failover, or at `#film/7` that of term 7.
 * @param {HTMLElement} view
 * @param {import("./nodes.js").Nodes} nodes
 */
export async function showFilm(view, nodes) {
  const term = location.hash.split("/")[1];
  const waiting = element("p", { class: "soft" }, "Asking all nodes what happened…");
  view.replaceChildren(waiting);
  document.body.classList.add("replaying");
  overrideHeader(["replay", "film", "nothing here touches the cluster"]);
  try {
    const film = await nodes.json(term ? `/ui/film?term=${encodeURIComponent(term)}` : "/ui/film");
    // The user may have gone to another view meanwhile.
    if (waiting.isConnected) play(view, film);
  } catch (error) {
    waiting.replaceWith(element("p", {}, /** @type {Error} */ (error).message), opener(view));
  }
}

export function endFilm() {
  player?.pause();
  if (document.body.classList.contains("replaying")) overrideHeader();
  document.body.classList.remove("replaying");
}
