// Runs in the page for presses.rs: finds its buttons, and records what presses do.

/**
 * The requests that change something, and the clicks that the page has not stopped. A click misses
 * if it comes first, and a redraw has moved the button away. It then does nothing that could repeat.
 */
const nothing = () => ({ requests: [], clicks: 0, misses: 0 });
window.seen = nothing();
/** Whether the playground gets a harmless command instead of one that the cluster would not survive. */
window.spares = true;
const pressed = new Set();

const { fetch: realFetch } = window;
window.fetch = (url, request = {}) => {
  const changes = ["POST", "PUT", "DELETE"].includes(request.method) && request.body !== "remote";
  if (changes) seen.requests.push(`${request.method} ${url} ${request.body ?? ""}`);
  return realFetch(url, request);
};

const { send } = WebSocket.prototype;
WebSocket.prototype.send = function (data) {
  const isCommand = typeof data === "string" && /^[a-z]/.test(data);
  if (isCommand) seen.requests.push(data);
  send.call(this, isCommand && spares && !/^(kill|start)/.test(data) ? "cost" : data);
};

document.addEventListener("click", ({ isTrusted, target }) => {
  const misses = seen.clicks === 0 && !target.closest("button, summary, a[href], [role=button]");
  seen[misses ? "misses" : "clicks"] += isTrusted;
});

const buttons = (within) => [...document.querySelectorAll(`${within} button`)];

/** Clicks a button as a script does, if it is there. */
window.use = (label) => buttons("main").find((it) => it.textContent === label)?.click();

window.isIdle = () => !document.querySelector("[aria-disabled], .pending:not(:empty)");

/** Focuses a button, and returns its label and its middle. */
window.aim = (button) => {
  button.scrollIntoView({ block: "center" });
  button.focus();
  const { x, y, width, height } = button.getBoundingClientRect();
  window.seen = nothing();
  return { label: button.textContent, x: x + width / 2, y: y + height / 2 };
};

/** Aims at a button that has not been pressed in this way yet. Numbers do not make it another one. */
window.aimAtNext = (within, way) => {
  for (const fold of document.querySelectorAll("main details")) fold.open = true;
  const name = (it) => `${way} ${it.textContent.replace(/\d+/g, "")}`;
  const fits = (it) => way !== "Shortcut" || it.ariaKeyShortcuts?.includes("Control+Enter");
  const isOffered = (it) => it.checkVisibility() && !it.matches(":disabled, [data-repeats]");
  const button = buttons(within).find((it) => isOffered(it) && fits(it) && !pressed.has(name(it)));
  if (!button) return null;
  pressed.add(name(button));
  return aim(button);
};
