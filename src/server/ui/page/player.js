// Plays a replay step by step, and waits for the viewer at its turning points.

import { clock, element, shape } from "./draw.js";
import { duration } from "./events.js";
import { drawFrame } from "./frame.js";

/** @typedef {import("./frame.js").Replay} Replay */

/** How long a step is shown, in milliseconds. */
const PAUSE = 1400;

/** The winner's first step of each of these kinds is a turning point. */
const TURNS = new Map([
  ["asks", "Without a leader, nothing can be written. A node first checks that it could win."],
  ["campaigns", "A term is one round of election. Each node has one vote in it."],
  ["leads", "Nodes refuse a log older than theirs, so the winner has all acknowledged writes."],
]);

/** @type {Record<string, number>} */
const ARROWS = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 };

/** The explanation of each turning point, by the index of its step. @param {Replay} replay */
function turningPoints(replay) {
  const placeOf = (/** @type {string} */ kind) =>
    replay.steps.findIndex(({ what, nodes }) => what === kind && nodes.includes(replay.new));
  return new Map([...TURNS].map(([kind, text]) => [placeOf(kind), text]));
}

export class Player {
  place = 0;
  timer = 0;
  ring = element("section", { class: "ring" });
  position = element("span", { class: "soft position" });
  button = element("button", {
    class: "first",
    click: () => (this.timer ? this.pause() : this.resume()),
  });

  /** @param {Replay} replay */
  constructor(replay) {
    this.replay = replay;
    this.length = Math.max(1, replay.steps.at(-1)?.at ?? 0);
    this.turns = turningPoints(replay);
    this.rows = replay.steps.map((step, place) =>
      element(
        "li",
        { click: () => this.goTo(place) },
        element("time", {}, duration(step.at / 1000)),
        element("span", {}, step.text),
        element("p", {}, this.turns.get(place) ?? ""),
      ),
    );
    this.slider = /** @type {HTMLInputElement} */ (
      element("input", {
        type: "range",
        max: this.length,
        "aria-label": "Step",
        input: () => this.onSlide(),
        keydown: (event) => this.onKey(event),
      })
    );
  }

  /** Fills `view` and begins to play. @param {HTMLElement} view @param {Element[]} tools */
  open(view, tools) {
    const { old, began_ms, headline = "", summary = "" } = this.replay;
    const title = `The ${old ? "failover" : "election"} of ${clock(began_ms)}`;
    const account = element(
      "section",
      { class: "scrolls", tabindex: 0, "aria-label": "Steps" },
      element("h2", {}, title, element("small", {}, "from the events of all nodes, on one clock")),
      element("div", { class: "failover" }, element("b", {}, headline), element("p", {}, summary)),
      element("ol", { class: "steps" }, ...this.rows),
    );
    view.replaceChildren(
      element("div", { class: "two" }, this.ring, account),
      element("div", { class: "controls" }, ...this.controls(), ...tools),
    );
    this.goTo(0);
    if (!matchMedia("(prefers-reduced-motion: reduce)").matches) this.play();
  }

  controls() {
    /** @param {string} label @param {string} sign @param {number} by */
    const stepper = (label, sign, by) =>
      element(
        "button",
        { "aria-label": label, "data-repeats": true, click: () => this.goTo(this.place + by) },
        sign,
      );
    const ticks = this.replay.steps.map(({ at }) =>
      shape("circle", { cx: `${(at / this.length) * 100}%`, cy: 3, r: 2.5 }),
    );
    const scale = shape("svg", { "aria-hidden": "true" }, ...ticks);
    return [
      stepper("One step back", "❙◀", -1),
      this.button,
      stepper("One step forward", "▶❙", 1),
      element("div", { class: "slider" }, this.slider, scale),
      this.position,
    ];
  }

  /** The slider is proportional to time, and snaps to the nearest step. */
  onSlide() {
    const distances = this.replay.steps.map(({ at }) => Math.abs(at - Number(this.slider.value)));
    this.goTo(distances.lastIndexOf(Math.min(...distances)));
  }

  /** @param {KeyboardEvent} event */
  onKey(event) {
    if (!ARROWS[event.key]) return;
    event.preventDefault();
    this.goTo(this.place + ARROWS[event.key]);
  }

  /** Shows a step, and stays there. @param {number} place */
  goTo(place) {
    this.place = Math.min(this.rows.length - 1, Math.max(0, place));
    const step = this.replay.steps[this.place];
    this.slider.value = String(step.at);
    this.slider.setAttribute("aria-valuetext", step.text);
    this.position.textContent = `${duration(step.at / 1000)} of ${duration(this.length / 1000)}`;
    this.ring.replaceChildren(drawFrame(this.replay, this.place));
    this.rows.forEach((row, index) => {
      row.classList.toggle("done", index < this.place);
      row.classList.toggle("now", index === this.place);
    });
    this.rows[this.place].scrollIntoView({ block: "nearest" });
    this.pause();
  }

  isAtEnd() {
    return this.place === this.rows.length - 1;
  }

  pause() {
    clearTimeout(this.timer);
    this.timer = 0;
    this.label(this.isAtEnd() ? "Play again" : "Continue");
  }

  play() {
    this.label("Pause");
    this.timer = setTimeout(() => this.resume(), PAUSE);
  }

  resume() {
    this.goTo(this.isAtEnd() ? 0 : this.place + 1);
    if (!this.isAtEnd() && !this.turns.has(this.place)) this.play();
  }

  /** @param {string} text */
  label(text) {
    this.button.textContent = text;
    this.button.setAttribute("aria-label", text);
  }
}
