// VMs: who owns them, how they are treated, and why some are not protected.

import { button } from "./actions.js";
import { value } from "./api.js";
import { isOutdated } from "./contact.js";
import { dim, el, facts, link, section, word } from "./dom.js";
import { downtimePath, outagesSection } from "./downtime.js";
import { failoverText } from "./failover.js";
import { duration, hostNames, label, loading, migrationProgress, stateWord } from "./format.js";
import { policyInForce, policyWords, problemText, unsaid, vmPath } from "./policy.js";
import { priorityRank, sourceText } from "./policy-labels.js";
import { vmReadiness } from "./readiness.js";
import { sentences, severityOf } from "./summary.js";
import { list, table } from "./table.js";
import { faultOf, memory, when } from "./words.js";

// state is one word on how a VM stands: a protected one that has no host has no state.
const state = (vm) => (vm.starting ? "ordered" : vm.protected && vm.phase !== "owned" ? vm.phase : vm.state);

/** @typedef {import("./words.js").Guest} Guest */

/** @param {{state: string, guest?: Guest, storage_problem?: string, network_problem?: string}} vm */
function health(vm) {
  const fault = faultOf(vm);
  return fault && state(vm) === "running" ? word("running, " + fault, "bad") : stateWord(state(vm));
}

/**
 * @param {{owner: string, guest?: Guest}} vm
 * @returns {string} why its guest does not work, unless its storage, network or hold has a remark about that
 */
function guestRemark({ owner, guest }) {
  if (guest?.state !== "not-working" || ["storage-down", "network-down", "guest-hung"].includes(guest.reason || "")) return "";
  return `Not working: ${guest.detail}. ${guest.response}.` + (guest.fix ? ` To repair it, run on ${owner}: ${guest.fix}` : "");
}

/** @param {Guest} [guest] */
function guestState(guest) {
  if (!guest) return "";
  if (guest.state === "unknown") return dim("unknown");
  return guest.state === "working" ? word("working", "good") : word("not working", "bad");
}

/** @type {(pending: {to?: string, by?: string, why?: string}) => string} */
const pendingRemark = ({ to, by, why }) => `Waiting to migrate to ${to || "another host"}${by ? ", as requested by " + by : ""}${why ? ": " + why : ""}`;

function remarks(vm) {
  const move = vm.migration;
  return [
    vm.hold && (vm.hold_text || vm.hold.detail || vm.hold.reason),
    vm.protected && !vm.hold_text && vm.why,
    vm.storage_problem && `Not healthy: ${vm.storage_problem}. Fix: ${vm.storage_remedy}`,
    vm.network_problem && `Cut off: ${vm.network_problem}. ${vm.network_response}`,
    guestRemark(vm),
    vm.adapted,
    vm.firmware_warning,
    vm.failback && `Failback: ${vm.failback}`,
    ...(vm.failover_problems || []).map(failoverText),
    move && !move.result && (move.waits_for ? `Waiting for its ${move.waits_for} before it migrates to ${move.to}` : `Migrating to ${move.to}: ${migrationProgress(move)}`),
    vm.pending_move && pendingRemark(vm.pending_move),
    vm.backups?.needs_full && "The next backup must be full: its checkpoints were lost",
    vm.backups?.problem && `Cannot ${vm.backups.problem}`,
    vm.reason && vm.state !== "running" && `libvirt reports: ${vm.state} (${vm.reason})`,
  ].filter(Boolean);
}

/** @param {{hold?: object, failover?: string, firmware_warning?: string, guest?: Guest, storage_problem?: string, network_problem?: string}} vm */
const troubled = (vm) => Boolean(vm.hold || vm.firmware_warning || faultOf(vm)) || vm.failover === "blocked";

const protection = (vm) => (vm.protected ? word("yes") : vm.recovered_by ? [word("yes"), " by " + vm.recovered_by] : [word("no", "none"), " ", el("span", { class: "dim long" }, vm.why || vm.not_protected)]);

export const vms = {
  title: "VMs",
  needs: (id) => (id ? [vmPath(id), "/v1/hosts", downtimePath(id)] : ["/v1/vms"]),
  render: (id) => (id ? one(id) : all()),
};

/** @returns {HTMLElement | false} what keeps failover from working, once for all VMs, as when the quorum is at risk */
function failoverWarning() {
  const [first, ...others] = (value("/v1/status")?.readiness?.problems || []).filter((problem) => problem.level === "blocking");
  return Boolean(first) && !isOutdated() && el("p", { class: "note warn", "data-key": "failover" },
    el("b", null, "Failover is not ready. "), first.hosts && `${hostNames(first.hosts)}: `, first.detail, ". ",
    link("readiness", others.length > 0 ? `Show all ${others.length + 1} problems` : "Show the fix"));
}

function all() {
  if (!value("/v1/vms")) return loading("/v1/vms");
  const covered = (vm) => (vm.protected || vm.recovered_by ? "protected" : "unprotected");
  return [failoverWarning(), list("VMs, their hosts and states", value("/v1/vms"), (vm) => vm.vm + vm.owner, [
    { head: "VM", cell: (vm) => link("vms/" + vm.vm, vm.name), sort: (vm) => vm.name },
    { head: "State", cell: (vm) => health(vm), sort: (vm) => label(state(vm)) },
    { head: "Guest", cell: (vm) => guestState(vm.guest), sort: (vm) => vm.guest?.state || "" },
    { head: "Host", cell: (vm) => vm.owner && link("hosts/" + vm.owner, vm.owner), sort: (vm) => vm.owner },
    { head: "Protected", cell: protection, sort: covered },
    { head: "Priority", cell: (vm) => vm.priority, sort: (vm) => priorityRank(vm.priority) },
    { head: "Memory", cell: (vm) => memory(vm.memory_mib), sort: (vm) => vm.memory_mib, number: true },
    { head: "Notes", cell: (vm) => el("div", { class: "remarks" }, remarks(vm).map((text) => el("div", { class: troubled(vm) ? "warn" : null }, text))), sort: (vm) => remarks(vm).join() },
  ], {
    address: true, noun: "VM", example: "name, host, state …", empty: "Haven knows no VMs yet. VMs that run on the cluster's hosts appear here.",
    search: (vm) => [vm.name, vm.vm, vm.owner, state(vm), label(state(vm)), vm.priority, covered(vm), covered(vm) === "unprotected" && "not protected", vm.domain, vm.hold && "held " + vm.hold.reason, vm.hold_text, faultOf(vm)],
  })];
}

function one(id) {
  const vm = value(vmPath(id));
  if (!vm) return loading(vmPath(id));
  const move = vm.migration;
  const migrating = vm.state === "running" && move && !move.result;
  const policy = policyInForce(vm);
  const off = vm.protected || vm.desired ? vm.desired === "stopped" : ["shutoff", "crashed"].includes(vm.state);
  const keptOffByPriority = vm.hold?.reason === "action-none";
  const active = ["running", "paused", "stopping"].includes(vm.state);
  return [
    el("p", { class: "lead" }, health(vm), vm.owner && [" on ", link("hosts/" + vm.owner, vm.owner)], vm.protected ? ", protected" : vm.recovered_by ? `, protected by ${vm.recovered_by}` : `, not protected: ${vm.why || vm.not_protected || ""}`),
    el("div", { class: "buttons", role: "group", "aria-label": "Actions for " + vm.name },
      vm.to_move || migrating ? button("migrate-cancel", { vm: vm.vm }) : vm.state === "running" && button("migrate", { vm: vm.vm }),
      !vm.manager && (off || keptOffByPriority ? button("start", { vm: vm.vm }) : active && button("shutdown", { vm: vm.vm })),
      !vm.manager && vm.state === "running" && !vm.stop_requested && !migrating && button("reboot", { vm: vm.vm }),
      !vm.manager && off && button("move", { vm: vm.vm }),
      vm.hold && vm.hold.reason === "needs-operator" && button("retry", { vm: vm.vm }), button("policy", { vm: vm.vm }), button("protection", { vm: vm.vm })),
    vm.summary && vm.summary.severity !== "ok" && el("div", { class: "incident " + severityOf(vm.summary).tone, "data-key": "summary" }, sentences(vm.summary)),
    remarks(vm).map((text) => el("p", { class: "note " + (troubled(vm) ? "warn" : ""), "data-key": text }, text)),
    (vm.problems || []).map((text) => el("p", { class: "note warn", "data-key": text }, "Policy problem: " + problemText(text))),
    facts(["UUID", vm.vm], ["Memory", memory(vm.memory_mib)], ["vCPUs", vm.vcpus],
      ["Guest", vm.guest && [guestState(vm.guest), vm.guest.state !== "not-working" && vm.guest.detail && dim(": " + vm.guest.detail)]],
      ["Incident", vm.incident && link("incidents/" + vm.incident, "Show the incident")],
      ["Failover", vm.readiness ? vmReadiness(vm.readiness) : vm.failover], ["UEFI and TPM state replicated", vm.firmware_saved && when(vm.firmware_saved)],
      ["Verification", vm.verification && `After its ${vm.verification.move}, ${vm.verification.text}`],
      ["Tied to its host", (vm.obstacles || []).map((o) => o.why).join("; ")]),
    outagesSection(id),
    section("Policy", table("Policy of " + vm.name, ["Setting", "Value", "Source"], policyWords(policy).map(([name, title, text]) => ({ key: name, cells: [title, text || unsaid(name), dim(sourceText((policy.from || {})[name]))] }))),
      vm.wish && el("p", { class: "dim" }, `Changed by ${vm.wish.by}, ${when(vm.wish.at)}.`)),
    move && section("Latest migration", el("p", null, `From ${move.from} to ${move.to || "another host"} at ${when(move.begun_at)}${move.cause === "operator" ? "" : ", for " + move.cause}${move.by ? ", requested by " + move.by : ""}: `,
      move.result ? stateWord(move.result) : move.waits_for ? `waiting for its ${move.waits_for}` : migrationProgress(move), move.ended_at && ` (took ${duration(Date.parse(move.ended_at) - Date.parse(move.begun_at))})`, move.detail && move.result !== "moved" && `: ${move.detail_text || move.detail}`)),
    (vm.treated || []).length > 0 && section("Automatic repairs", table("What Haven did when the VM was paused or hung", ["When", "Action", "Cause", "Result"], vm.treated.map((t, i) => ({
      key: "t" + i, cells: [when(t.at), t.do, { "io-error": "disk I/O error", "guest-hung": "guest hung", "vm-paused": "VM paused" }[t.for] || t.for, [word(t.result), " ", t.detail_text || t.detail]], sort: { 0: Date.parse(t.at) },
    })))),
  ];
}
