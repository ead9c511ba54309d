// The cluster as a whole: room for failures, fencing and Raft.

import { button } from "./actions.js";
import { failure, value } from "./api.js";
import { isOutdated } from "./contact.js";
import { dim, el, facts, link, section, word } from "./dom.js";
import { failoverProblems } from "./failover.js";
import { duration, loading } from "./format.js";
import { deviceTable } from "./hosts.js";
import { MEMORY, memoryTiles } from "./memory.js";
import { NO_FORECAST, outcomeTone } from "./outcome.js";
import { priorityRank } from "./policy-labels.js";
import { table } from "./table.js";
import { age, memory, plural, when } from "./words.js";

// ---- capacity ----

const CAUSES = { hung: "Hangs", "power-lost": "Loses power; its BMC still answers", "mains-lost": "Loses mains power, BMC included" };

/** @typedef {{fail: string, cause: string}} Failure hosts separated by commas, and a key of CAUSES */

/** @type {(query: URLSearchParams) => Failure} */
const failureOf = (query) => ({ fail: query.get("fail") || "", cause: query.get("cause") || "hung" });

/** @type {(asked: Failure) => string} */
const planPath = (asked) => "/v1/plan?" + new URLSearchParams(asked);

/** @type {(survives: string) => string} Enough room is not green while something else would keep VMs down. */
function capacityTone(survives) {
  if (survives === "yes") return value("/v1/status")?.readiness?.state === "not-ready" ? "warn" : "good";
  return survives === "no" ? "bad" : "none";
}

export const capacity = {
  title: "Capacity",
  needs: (_, query) => ["/v1/capacity", MEMORY, "/v1/hosts", ...(query.get("fail") ? [planPath(failureOf(query))] : [])],
  render: (_, query) => {
    const c = value("/v1/capacity");
    if (!c) return loading("/v1/capacity");
    return [
      el("p", { class: "lead" }, el("span", { class: "word " + capacityTone(c.survives) }), c.sentence),
      memoryTiles(),
      c.cases > 0 && facts(["Failures checked", `${c.tried} of ${c.cases}`], ["Short of capacity", c.lost && plural(c.lost, "case")], ["Tied to one host", c.tied && plural(c.tied, "VM")], ["Without a host now", c.waits && plural(c.waits, "VM")]),
      failoverProblems(c.problems || []),
      (c.worst || []).length > 0 && section("The worst cases", table("Failures that leave VMs without a host", ["If these fail", "#VMs without a host", "#Memory short", "VMs", "Why"], c.worst.map((loss) => ({
        key: loss.hosts.join(), cells: [link("capacity?fail=" + encodeURIComponent(loss.hosts.join()), loss.hosts.join(", ")), loss.count, memory(loss.missing_mib),
          (loss.vms || []).map((vm) => vm.name).join(", "), { "no-plan": "They cannot all fit.", plan: "They could fit, but Haven does not find the placement." }[loss.proof] || "Haven found no placement for them."],
        sort: { 2: loss.missing_mib },
      })))),
      section("What if a host failed now?", choices(failureOf(query)), query.get("fail") && plan(failureOf(query))),
    ];
  },
};

/** @param {Failure} asked */
function choices(asked) {
  /** @type {(field: keyof Failure, key: string, text: string) => HTMLElement} */
  const choice = (field, key, text) => el("li", { "data-key": key },
    el("a", { href: "#/capacity?" + new URLSearchParams({ ...asked, [field]: key }), "aria-current": asked[field] === key && "true" }, text));
  const hypervisors = (value("/v1/hosts") || []).filter((h) => h.role !== "witness");
  return [
    el("ul", { class: "choices", "aria-label": "Hosts" }, hypervisors.map((h) => choice("fail", h.host, h.host))),
    asked.fail && el("ul", { class: "choices causes", "aria-label": "Kinds of failure" }, Object.entries(CAUSES).map(([cause, title]) => choice("cause", cause, title))),
  ];
}

/** @param {{to?: string, recovers?: string}} vm */
function target(vm) {
  if (vm.recovers === "unknown") return [word("not certain", "warn"), vm.to && ` (${vm.to})`];
  if (!vm.to) return word("no host", "bad");
  return vm.recovers === "no" ? [word("held", "bad"), `, then ${vm.to}`] : vm.to;
}

/** @param {Failure} asked */
function plan(asked) {
  if (isOutdated()) return el("p", { class: "dim" }, NO_FORECAST);
  const p = !failure(planPath(asked)) && value(planPath(asked));
  if (!p) return loading(planPath(asked));
  const obstacle = p.no_majority || (p.problem && (p.vms[0]?.held_why || p.problem.detail));
  return el("div", { "data-key": "plan" },
    p.summary && el("p", { class: "lead" }, el("span", { class: "word wraps " + outcomeTone(p.outcome) }, p.summary)),
    obstacle && el("p", { class: "note bad" }, `Cause: ${obstacle}. The plan below assumes that this is fixed. `, p.problem?.fix),
    p.vms.length > 0 && table("Where the VMs would go", ["VM", "Priority", "#Memory", "To", "Why", "#Down for"], p.vms.map((vm) => ({
      key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), vm.priority, memory(vm.memory_mib), target(vm), [vm.held_why, vm.why, ...(vm.notes || [])].filter(Boolean).join("; "), vm.runs_ms === undefined || vm.recovers !== "yes" ? "" : duration((p.proved_ms || 0) + vm.runs_ms)],
      sort: { 1: priorityRank(vm.priority), 2: vm.memory_mib, 5: vm.runs_ms },
    })), { noun: "VM" }));
}

// ---- fencing ----

export const fencing = {
  title: "Fencing",
  needs: () => ["/v1/hosts", "/v1/fence/log", "/v1/status"],
  render: () => {
    const hosts = value("/v1/hosts");
    if (!hosts) return loading("/v1/hosts");
    const without = hosts.filter((h) => h.role !== "witness" && h.power.state === "none" && !h.lease?.held);
    const log = value("/v1/fence/log") || [];
    const limit = value("/v1/status")?.power_downs;
    return [
      limit && el("p", { class: limit.used >= limit.limit ? "note warn" : "dim" }, `Haven may power off ${plural(limit.limit, "host")} within ${duration(limit.window_ms)}, and has used ${limit.used} of that limit.`),
      el("div", { class: "buttons", role: "group", "aria-label": "Fencing actions" }, button("cap-reset")),
      without.length > 0 && el("p", { class: "note warn" }, `No fence device: ${without.map((h) => h.host).join(", ")}. If such a host fails, its VMs are not restarted until its watchdog or an operator confirms that it is off.`),
      section("Devices", deviceTable(hosts)),
      section("Fencing actions by operators", log.length === 0 ? el("p", { class: "dim" }, "None yet.") : table("Fencing actions by operators, newest first", ["When", "Action", "Host", "By", "Reason"], log.map((entry) => ({
        key: entry.at + entry.action + entry.host, cells: [when(entry.at), entry.action + (entry.force ? " (forced)" : ""), entry.host || "", entry.by, entry.reason || ""], sort: { 0: Date.parse(entry.at) },
      })))),
    ];
  },
};

// ---- Raft ----

export const raft = {
  title: "Internals",
  needs: () => ["/v1/raft", "/v1/members"],
  render: () => {
    const r = value("/v1/raft");
    if (!r) return loading("/v1/raft");
    const members = value("/v1/members");
    return [
      el("p", { class: "dim" }, `Raft replicates the cluster's state between the voting hosts. This is how ${r.self} sees it.`),
      facts(["State", r.state], ["Leader", r.leader || "unknown"], ["Term", r.term], ["Generation", r.generation], ["Committed", r.commit_index], ["Applied", r.applied_index], ["Snapshot", r.snapshot_index]),
      r.store && facts(["Voting store", [r.store.store, r.store.error].filter(Boolean).join(": ")]),
      section("Servers", table("Raft servers", ["Host", "Role", "Last contact", "Address", "Server ID"], r.servers.map((s) => ({
        key: s.id, cells: [s.host || "unknown", word(s.leader ? "leader" : s.voter ? "voter" : "learner", s.leader ? "good" : "none"), s.last_contact_ms === undefined ? "" : age(s.last_contact_ms) + " ago", s.address, dim(s.id)], sort: { 2: s.last_contact_ms },
      })))),
      members && section("Cluster members", table("Cluster members as this agent sees them", ["Host", "State", "For", "Address", "Role"], members.members.map((m) => ({
        key: m.host, cells: [m.host, [word(m.state), m.stranger && ` ${m.stranger}`, m.left && ` ${m.left}`], duration(m.since_ms), m.address, [m.role, m.master && ", master", m.voter && ", voter"]], sort: { 2: m.since_ms },
      })))),
    ];
  },
};

export const about = (s, silent) => `Cluster ${s.cluster}, master ${(!silent && s.master) || "unknown"}, served by ${s.self}`;
