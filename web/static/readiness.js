// @ts-check
// Whether VMs would be restarted if a host failed now, and what to fix if not.

import { el, link, section, table, word } from "./dom.js";

/**
 * @typedef {object} Outcome
 * @property {"yes" | "no" | "unknown"} recovers
 * @property {string[]} [causes]
 */

/**
 * @typedef {object} HostReadiness
 * @property {string} host
 * @property {number} vms
 * @property {Outcome} hang
 * @property {Outcome} power_loss
 */

/**
 * @typedef {object} Problem
 * @property {string} cause
 * @property {"blocking" | "pending" | "warning"} level
 * @property {string[]} [hosts]
 * @property {string} detail
 * @property {string} [fix]
 */

/**
 * @typedef {object} Readiness
 * @property {"ready" | "not-ready" | "unknown"} state
 * @property {string} summary
 * @property {Problem[]} [problems]
 * @property {HostReadiness[]} [hosts]
 */

const MOST_PROBLEMS = 50;
const MOST_HOSTS = 20;
const NAMED_HOSTS = 5;

const LEVEL_TONES = { blocking: "bad", pending: "none", warning: "warn" };

/**
 * @param {{armed: boolean, readiness?: Readiness}} status
 * @returns {[string, string]} the text and the tone of the tile about recovery
 */
export function recoveryState(status) {
  if (!status.armed) return ["disarmed", "warn"];
  if (!status.readiness) return ["armed", "good"]; // from an older master
  if (status.readiness.state === "ready") return ["ready", "good"];
  return status.readiness.state === "not-ready" ? ["not ready", "bad"] : ["not known", "none"];
}

/**
 * @param {Outcome} outcome
 * @param {string} badTone
 * @returns {Array<Node | string>}
 */
function outcomeCell(outcome, badTone) {
  if (outcome.recovers === "yes") return [word("restarted", "good")];
  const state = outcome.recovers === "no" ? word("not restarted", badTone) : word("not known", "none");
  return [state, ` (${(outcome.causes || []).join(", ")})`];
}

/**
 * @param {Problem} problem
 * @returns {string}
 */
function where({ hosts = [] }) {
  const more = hosts.length > NAMED_HOSTS ? ` and ${hosts.length - NAMED_HOSTS} more` : "";
  return hosts.length === 0 ? "cluster" : hosts.slice(0, NAMED_HOSTS).join(", ") + more;
}

/**
 * @param {Readiness | undefined} readiness
 * @returns {Node | false} a section with the answer, or false when the master gives none
 */
export function readinessSection(readiness) {
  if (!readiness) return false;
  const problems = (readiness.problems || []).slice(0, MOST_PROBLEMS);
  // Where all hosts are ready, the summary says it all.
  const exposed = (readiness.hosts || []).filter((h) => h.hang.recovers !== "yes").slice(0, MOST_HOSTS);
  return section("Failover readiness",
    el("p", { class: readiness.state === "not-ready" ? "note bad" : null }, readiness.summary),
    problems.length > 0 && table("Problems and their fixes", ["Level", "Where", "Problem", "Fix"], problems.map((p) => ({
      key: [p.cause, p.level, p.detail].join(" "),
      cells: [word(p.level, LEVEL_TONES[p.level]), where(p), p.detail, p.fix || ""],
    }))),
    exposed.length > 0 && table("What would become of each host's VMs", ["Host", "#VMs", "If it hangs", "If it and its BMC lose power"], exposed.map((h) => ({
      key: h.host,
      cells: [link("hosts/" + h.host, h.host), h.vms, outcomeCell(h.hang, "bad"), outcomeCell(h.power_loss, "warn")],
    }))));
}
