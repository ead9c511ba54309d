// @ts-check
// The live map: zones, their hosts, and the VMs on each host.

import { el, word } from "./dom.js";
import { filterBox } from "./filter.js";
import { hostCard } from "./map-card.js";
import { keepFocus, tabStop } from "./map-keys.js";
import { countVMs, filtered, groups, isDense } from "./map-model.js";
import { trackMoves } from "./map-motion.js";
import { plural } from "./words.js";

/** @typedef {import("./map-model.js").ClusterMap} ClusterMap */
/** @typedef {import("./map-model.js").Group} Group */

/**
 * @param {ClusterMap} map
 * @param {URLSearchParams} query
 * @param {import("./whatif.js").Placement[]} plan where the selected host's VMs would go
 * @returns {HTMLElement}
 */
export function clusterMap(map, query, plan) {
  trackMoves(map.hosts);
  keepFocus();
  const filter = query.get("q") || "";
  const selected = query.get("host") || "";
  const hosts = filtered(map.hosts, filter);
  const shown = groups(hosts);
  const drawing = {
    query, filter, selected, plan, dense: isDense(hosts), busyKnown: map.hosts.some((host) => host.load?.busy_percent),
    tabStop: tabStop(shown.flatMap((group) => group.hosts.map((host) => host.host)), selected),
  };
  return el("section", { id: "map", class: drawing.dense ? "dense" : null, "aria-label": "Cluster map", "data-key": "map" },
    filterBox("Filter", "host, VM, zone or state", filter, filter ? `${hosts.length} of ${plural(map.hosts.length, "host")}` : ""),
    hosts.length === 0 && el("p", { class: "dim", "data-key": "none" }, `No host or VM matches "${filter}".`),
    el("div", { class: "zones", "data-key": "zones" }, shown.map((group) => el("div", { class: group.key === "urgent" ? "zone urgent" : "zone", "data-key": group.key, "data-size": group.hosts.length },
      el("h3", null, group.title, " ", el("span", { class: "dim" }, size(group))),
      el("ul", { class: "hosts", "aria-label": group.title }, group.hosts.map((host) => hostCard(host, drawing)))))),
    legend(drawing.dense));
}

/** @type {(group: Group) => string} */
const size = (group) => `${plural(group.hosts.length, "host")}, ${plural(countVMs(group.hosts), "VM")}`;

/** @type {(dense: boolean) => HTMLElement} */
const legend = (dense) => el("p", { class: "legend", "data-key": "legend" },
  word("working", "good"), word("in progress", "busy"), word("needs attention", "warn"), word("down", "bad"), word("stopped or not in use", "none"),
  dense && [["is-good", "running VM"], ["is-good unprotected", "unprotected VM"], ["is-none", "stopped VM"]].map(([kind, text]) =>
    el("span", null, el("span", { class: "vm dot " + kind }), " ", text)));
