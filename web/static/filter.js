// Filters of long lists. What is typed stands in the address of the page.

import { el } from "./dom.js";

// matches says whether every word of the filter is in one of the texts. "protected" is not in its opposite.
export function matches(filter, ...texts) {
  const all = texts.filter(Boolean).join("\n").toLowerCase();
  const parts = filter.toLowerCase().split(/\s+/);
  const wantsProtected = (part) => part.length > 2 && "protected".startsWith(part) && !parts.includes("not");
  return parts.every((part) => (wantsProtected(part) ? all.replace(/(un|not )protected/g, "") : all).includes(part));
}

export function filterBox(label, example, filter, count) {
  return el("div", { class: "filter", role: "search", "data-key": "filter" },
    el("label", { for: "filter" }, label), el("input", { id: "filter", type: "search", value: filter, placeholder: example, autocomplete: "off", spellcheck: "false" }),
    el("span", { class: "dim", role: "status" }, count));
}
