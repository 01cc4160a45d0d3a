// Finds the view that the page's address names. The rest of the address belongs to that view.

import { notify } from "./notice.js";

const VIEWS = "cluster keys queues clients members held metrics events film prometheus".split(" ");
/** Other names for views: people also type the labels that they see on the page. */
const ALIASES = new Map([
  ["", "cluster"],
  ["sessions", "held"],
  ["top", "clients"],
  ["replay", "film"],
]);

/** The current view. An address that names none is replaced by that of the cluster. */
export function currentView() {
  const [word] = location.hash.slice(1).split(/[/?]/);
  const name = ALIASES.get(word) ?? word;
  if (VIEWS.includes(name)) return name;
  history.replaceState(null, "", "#cluster");
  notify("There is no view at that address, so the Cluster view is shown.", "soft");
  return "cluster";
}
