// The cluster as a whole: room for failures, fencing and Raft.

import { button } from "./actions.js";
import { value } from "./api.js";
import { dim, el, facts, link, section, word } from "./dom.js";
import { failoverProblems } from "./failover.js";
import { duration, loading } from "./format.js";
import { deviceTable } from "./hosts.js";
import { MEMORY, memoryTiles } from "./memory.js";
import { priorityRank } from "./policy-labels.js";
import { table } from "./table.js";
import { age, memory, plural, when } from "./words.js";

// ---- capacity ----

const planPath = (hosts) => "/v1/plan?fail=" + encodeURIComponent(hosts);

export const capacity = {
  title: "Capacity",
  needs: (_, query) => ["/v1/capacity", MEMORY, "/v1/hosts", ...(query.get("fail") ? [planPath(query.get("fail"))] : [])],
  render: (_, query) => {
    const c = value("/v1/capacity");
    if (!c) return loading("/v1/capacity");
    return [
      el("p", { class: "lead" }, el("span", { class: "word " + ({ yes: "good", no: "bad" }[c.survives] || "none") }), c.sentence),
      memoryTiles(),
      c.cases > 0 && facts(["Failures checked", `${c.tried} of ${c.cases}`], ["Short of capacity", c.lost && plural(c.lost, "case")], ["Tied to one host", c.tied && plural(c.tied, "VM")], ["Without a host now", c.waits && plural(c.waits, "VM")]),
      failoverProblems(c.problems || []),
      (c.worst || []).length > 0 && section("The worst cases", table("Failures that leave VMs without a host", ["If these fail", "#VMs without a host", "#Memory short", "VMs", "Why"], c.worst.map((loss) => ({
        key: loss.hosts.join(), cells: [link("capacity?fail=" + encodeURIComponent(loss.hosts.join()), loss.hosts.join(", ")), loss.count, memory(loss.missing_mib),
          (loss.vms || []).map((vm) => vm.name).join(", "), { "no-plan": "They cannot all fit.", plan: "They could fit, but Haven does not find the placement." }[loss.proof] || "Haven found no placement for them."],
        sort: { 2: loss.missing_mib },
      })))),
      section("What if a host failed now?", choose(query.get("fail")), query.get("fail") && plan(query.get("fail"))),
    ];
  },
};

const choose = (chosen) => el("ul", { class: "choices" }, (value("/v1/hosts") || []).filter((h) => h.role !== "witness").map((h) =>
  el("li", { "data-key": h.host }, el("a", { href: "#/capacity?fail=" + encodeURIComponent(h.host), "aria-current": chosen === h.host ? "true" : null }, h.host))));

/** @param {{to?: string, recovers?: string}} vm */
function target(vm) {
  if (vm.recovers === "unknown") return [word("not known yet", "none"), vm.to && ` (${vm.to})`];
  if (!vm.to) return word("no host", "bad");
  return vm.recovers === "no" ? [word("held", "bad"), `, then ${vm.to}`] : vm.to;
}

function plan(hosts) {
  const p = value(planPath(hosts));
  if (!p) return loading(planPath(hosts));
  const held = p.vms.filter((vm) => vm.to && vm.recovers === "no").length;
  const starting = p.vms.length - p.left - held;
  return el("div", { "data-key": "plan" },
    p.problem && el("p", { class: "note bad" }, `No VM would restart: ${p.vms[0]?.held_why || p.problem.detail}. The plan below assumes that this is fixed.`, p.problem.fix && ` ${p.problem.fix}`),
    !p.problem && p.no_majority && el("p", { class: "note warn" }, `No VM would restart: ${p.no_majority}. The plan below applies only while the cluster has a master.`),
    !p.problem && el("p", null, p.vms.length === 0 ? `No protected VM runs on ${p.hosts.join(", ")}.` : `${plural(starting, "VM")} would start elsewhere` + (held ? `, ${held} would be held` : "") + (p.left ? `, and ${p.left} would find no host.` : ".") +
      ` Confirming that the host is off takes about ${duration(p.off_proved_ms)} after a power loss, or ${duration(p.fenced_ms)} if Haven must power it off.` +
      (starting > 0 ? ` The restarts take another ${duration(p.all_ms)}.` : "")),
    !p.cause && (p.unproved || []).length > 0 && el("p", { class: "note warn" }, `No fence device can confirm a power-off of ${p.unproved.join(", ")}. The VMs would wait for the watchdog, if one is armed, or for an operator to confirm it.`),
    p.vms.length > 0 && table("Where the VMs would go", ["VM", "Priority", "#Memory", "To", "Why", "#Restart time"], p.vms.map((vm) => ({
      key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), vm.priority, memory(vm.memory_mib), target(vm), [vm.held_why, vm.why, ...(vm.notes || [])].filter(Boolean).join("; "), vm.runs_ms === undefined || vm.recovers === "no" ? "" : duration(vm.runs_ms)],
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
