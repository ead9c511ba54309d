// @ts-check
// Whether VMs would be restarted if a host failed now, and what to fix if not.

import { value } from "./api.js";
import { NO_ADVICE, isSilent } from "./contact.js";
import { doctorSection } from "./doctor.js";
import { el, link, section, word } from "./dom.js";
import { hostNames, loading } from "./format.js";
import { table } from "./table.js";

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

const LEVELS = {
  blocking: { text: "blocks failover", tone: "bad", rank: 0 },
  pending: { text: "checking", tone: "none", rank: 1 },
  warning: { text: "warning", tone: "warn", rank: 2 },
};

const STATE_TONES = { ready: "good", "not-ready": "bad", unknown: "none" };

/**
 * @param {Readiness} readiness
 * @returns {boolean} whether the cluster is ready, but a total power loss of some host would need a person
 */
const hangOnly = (readiness) => readiness.state === "ready" && (readiness.hosts || []).some((h) => h.power_loss.recovers === "no");

/** @returns {string} the tone for VMs that would need an operator after a pulled plug: "bad" if that fails the check */
function pulledPlugTone() {
  /** @type {{readiness?: Readiness} | undefined} */
  const status = value("/v1/status");
  const fails = status?.readiness?.problems?.some((p) => p.cause === "power-loss-needs-operator" && p.level === "blocking");
  return fails ? "bad" : "warn";
}

/**
 * @param {{hang: Outcome["recovers"], power_loss: Outcome["recovers"], text: string}} answer
 * @returns {HTMLElement} whether one VM would be restarted
 */
export function vmReadiness(answer) {
  const tones = { yes: answer.power_loss === "no" ? pulledPlugTone() : "good", no: "bad", unknown: "none" };
  return el("span", { class: "word wraps " + tones[answer.hang] }, answer.text);
}

/**
 * @param {{armed: boolean, readiness?: Readiness}} status
 * @returns {[string, string]} the text and the tone of the tile about recovery
 */
export function recoveryState(status) {
  if (!status.armed) return ["disarmed", "warn"];
  if (!status.readiness) return ["armed", "good"];
  if (hangOnly(status.readiness)) return ["ready, except for a pulled plug", "warn"];
  if (status.readiness.state === "ready") return ["ready", "good"];
  return status.readiness.state === "not-ready" ? ["not ready", "bad"] : ["unknown", "none"];
}

/**
 * @param {Outcome} outcome
 * @param {string} badTone
 * @returns {HTMLElement}
 */
function outcomeWord({ recovers }, badTone) {
  if (recovers === "yes") return word("VMs restart automatically", "good");
  return recovers === "no" ? word("VMs need an operator", badTone) : word("not known yet", "none");
}

/**
 * @param {Readiness | undefined} readiness
 * @returns {Node | false} a section with the answer, or false when the master gives none
 */
function readinessSection(readiness) {
  if (!readiness) return false;
  const problems = readiness.problems || [];
  return section("Failover readiness",
    el("p", { class: "note verdict " + (hangOnly(readiness) ? "warn" : STATE_TONES[readiness.state]) }, readiness.summary),
    problems.length > 0 && table("Problems and their fixes", ["Level", "Where", "Problem", "Fix"], problems.map((p) => ({
      key: [p.cause, p.level, p.hosts, p.detail].join(" "),
      cells: [word(LEVELS[p.level].text, LEVELS[p.level].tone), el("span", { class: "name" }, hostNames(p.hosts)), p.detail, p.fix && isSilent() ? NO_ADVICE : p.fix],
      sort: { 0: LEVELS[p.level].rank },
    })), { noun: "problem", pageSize: 25 }));
}

/**
 * @param {HostReadiness[]} hosts
 * @returns {Node | false} the hosts, those first whose VMs would not restart
 */
function hostsSection(hosts) {
  const safe = (/** @type {HostReadiness} */ h) => Number(h.hang.recovers === "yes");
  return hosts.length > 0 && section("If a host failed now",
    table("What would happen to each host's VMs", ["Host", "#Protected VMs", "If it hangs", "If it and its BMC lose power"], [...hosts].sort((a, b) => safe(a) - safe(b)).map((h) => ({
      key: h.host,
      cells: [link("hosts/" + h.host, h.host), h.vms, outcomeWord(h.hang, "bad"), outcomeWord(h.power_loss, pulledPlugTone())],
    })), { noun: "host", pageSize: 10 }));
}

export const readiness = {
  title: "Readiness",
  needs: () => [],
  render: () => {
    /** @type {{readiness?: Readiness} | undefined} */
    const status = value("/v1/status");
    if (!status) return loading("/v1/status");
    return [readinessSection(status.readiness), hostsSection(status.readiness?.hosts || []), doctorSection()];
  },
};
