// @ts-check
// The cluster's memory in numbers. The master computes them all.

import { el } from "./dom.js";
import { fromMaster, hostNames } from "./format.js";
import { memory, plural } from "./words.js";

export const MEMORY = "/v1/capacity/memory";

/**
 * @typedef {object} Memory
 * @property {number} total_mib
 * @property {number} used_mib
 * @property {number} free_mib
 * @property {number} failures
 * @property {number} reserve_mib
 * @property {string[]} [reserve_for]
 * @property {number} largest_vm_mib
 */

/** @type {(name: string, amount: string, meaning: string) => HTMLElement} */
const tile = (name, amount, meaning) => el("div", { class: "tile", "data-key": name }, el("dt", null, name), el("dd", null, amount), el("dd", { class: "hint" }, meaning));

/**
 * @param {Memory} m
 * @returns {string}
 */
function reserveMeaning(m) {
  if (m.failures === 0) return "restart.host_failures is 0.";
  if (!m.reserve_for) return "No VM would have to restart.";
  return `Needed on the other hosts if ${hostNames(m.reserve_for)} failed, the worst case for ${plural(m.failures, "host")}.`;
}

export const memoryTiles = () => fromMaster(MEMORY, (/** @type {Memory} */ m) => el("dl", { class: "tiles explained", "data-key": "memory" },
  tile("Memory in use", `${memory(m.used_mib)} of ${memory(m.total_mib)}`, "Committed to VMs, on the hosts that report."),
  tile("Free for VMs", memory(m.free_mib), "On the hosts that accept VMs, after what they need themselves."),
  tile("Reserve for a failure", m.reserve_mib ? memory(m.reserve_mib) : "none", reserveMeaning(m)),
  tile("Largest VM that still fits", m.largest_vm_mib ? memory(m.largest_vm_mib) : "under 1 GiB",
    m.failures ? "A new VM of this size takes no room that a failover needs." : "With no room kept for a failover.")));
