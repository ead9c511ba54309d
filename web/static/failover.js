// @ts-check
// What VMs need and other hosts lack.

import { link, section, word } from "./dom.js";
import { table } from "./table.js";

/**
 * @typedef {object} Problem
 * @property {string} vm
 * @property {string} name
 * @property {string[]} [hosts] where it is missing; absent for all other hosts
 * @property {string} problem
 * @property {string} [remedy]
 * @property {boolean} [stuck] no other host can start the VM
 * @property {boolean} [optional] the VM starts without it
 */

/**
 * @param {Problem} p
 * @returns {string}
 */
function effect(p) {
  if (p.optional) return "would start with an empty drive";
  return p.stuck ? "cannot fail over" : "cannot start on some hosts";
}

/**
 * @param {Problem} p
 * @returns {string} the problem as one sentence
 */
export function failoverText(p) {
  const where = p.hosts ? `on ${p.hosts.join(", ")}, ` : "";
  return `${effect(p)}: ${where}${p.problem}${p.remedy ? `. Fix: ${p.remedy}` : ""}`;
}

/**
 * @param {Problem[]} problems
 * @returns {Node | false} a section that lists them, or false when there are none
 */
export function failoverProblems(problems) {
  const rows = problems.map((p) => ({
    key: p.vm + p.problem,
    cells: [link("vms/" + p.vm, p.name), word(effect(p), p.stuck ? "bad" : "warn"), p.hosts ? p.hosts.join(", ") : "all other hosts", p.problem, p.remedy || ""],
  }));
  return rows.length > 0 && section("What other hosts lack", table("What VMs need and other hosts lack", ["VM", "Effect", "On", "Problem", "Fix"], rows));
}
