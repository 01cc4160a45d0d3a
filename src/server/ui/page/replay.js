// The Replay view: fetches the replay of a failover, saves it to a file, or opens a saved one.

import { element } from "./draw.js";
import { overrideHeader } from "./header.js";
import { notify } from "./notice.js";
import { Player } from "./player.js";

/** @typedef {import("./frame.js").Replay} Replay */

/** @type {Player | undefined} */
let player;

/** @param {unknown} replay @returns {replay is Replay} */
function isReplay(replay) {
  const { steps, nodes } = /** @type {Partial<Replay>} */ (replay ?? {});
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

/** @param {Replay} replay */
function save(replay) {
  const address = URL.createObjectURL(
    new Blob([JSON.stringify(replay, null, 1)], { type: "application/json" }),
  );
  element("a", { href: address, download: `failover-term-${replay.term}.json` }).click();
  setTimeout(() => URL.revokeObjectURL(address), 1000);
}

/** @param {HTMLElement} view @param {Replay} replay */
function play(view, replay) {
  player?.pause();
  player = new Player(replay);
  player.open(view, [
    element("button", { click: () => save(replay) }, "Save as a file"),
    opener(view),
    element("a", { class: "button", href: "#cluster" }, "Back to now"),
  ]);
}

/** A button that opens a saved replay. @param {HTMLElement} view */
function opener(view) {
  const file = /** @type {HTMLInputElement} */ (
    element("input", { type: "file", accept: ".json", hidden: true, change: open })
  );
  async function open() {
    const text = (await file.files?.[0]?.text()) ?? "";
    let replay = null;
    try {
      replay = JSON.parse(text);
    } catch {
      /* reported below */
    }
    if (!isReplay(replay)) {
      return notify("This file contains no saved replay of a failover.", "bad");
    }
    play(view, replay);
  }
  return element("span", {}, element("button", { click: () => file.click() }, "Open a file"), file);
}

/**
 * Plays the last failover, or at `#film/7` that of term 7.
 * @param {HTMLElement} view
 * @param {import("./nodes.js").Nodes} nodes
 */
export async function showReplay(view, nodes) {
  const term = location.hash.split("/")[1];
  const waiting = element("p", { class: "soft" }, "Asking all nodes what happened…");
  view.replaceChildren(waiting);
  document.body.classList.add("replaying");
  overrideHeader(["replay", "film", "nothing here touches the cluster"]);
  try {
    const path = term ? `/ui/film?term=${encodeURIComponent(term)}` : "/ui/film";
    const replay = await nodes.json(path);
    // The user may have gone to another view meanwhile.
    if (waiting.isConnected) play(view, replay);
  } catch (error) {
    waiting.replaceWith(element("p", {}, /** @type {Error} */ (error).message), opener(view));
  }
}

export function endReplay() {
  player?.pause();
  if (document.body.classList.contains("replaying")) overrideHeader();
  document.body.classList.remove("replaying");
}
