// Hosts: both paths, helper, power, verdict, and the evidence for it.

import { button } from "./actions.js";
import { value } from "./api.js";
import { dim, el, facts, link, part, section, table, word } from "./dom.js";
import { observations } from "./incidents.js";
import { filterBox, matches } from "./filter.js";
import { actionsRequired } from "./required.js";
import { deviceButtons, hostFencing, settingsNeeds } from "./settings.js";
import { age, memory, plural, when } from "./words.js";

// path says how a path stands, and since when if that is no good sign, or is asked for.
const path = (view, dated) => [word(view.state), (dated || (view.state !== "alive" && view.state !== "on")) && view.age_ms ? [" ", dim(age(view.age_ms))] : ""];

// remarks are what an operator should know of a host that its columns do not tell.
export function remarks(host) {
  return [
    host.maintenance && `In maintenance since ${when(host.maintenance.at)}, by ${host.maintenance.by}${host.maintenance.reason ? ": " + host.maintenance.reason : ""}` +
      (host.maintenance.empty ? "; it is empty" : ""),
    host.hold && `Held, ${host.hold.reason}: ${host.hold.detail}`,
    host.quarantine && `Is given no VMs: ${host.quarantine}`,
    host.wrong_device && `Is not fenced, wrong-device: ${host.wrong_device}`,
    host.refuses && `Takes no VMs: ${host.refuses}`,
    !host.registered && "Never took part",
    ...(host.missing || []).map((text) => `Missing: ${text}`),
    ...(host.devices || []).filter((d) => d.failed).map((d) => `Fence device ${d.device} fails, ${d.failed}: ${d.detail}`),
    host.watchdog && host.watchdog.state !== "armed" && watchdogNote(host.watchdog),
  ].filter(Boolean);
}

// watchdogNote is what a host promises about its watchdog, and, while it is silent, how
// far the proof by time is.
function watchdogNote(w) {
  const left = w.left_ms ? ` (${age(w.left_ms)} left at least)` : "";
  return `Watchdog ${w.state}: resets it ${age(w.bound_ms)} after its last life on ${(w.stores || []).join(", ")}${w.why ? ": " + w.why + left : left}`;
}

export function hostTable(list, master) {
  return table("Hosts and what is known of them", ["Host", "Verdict", "Network", "Storage", "Helper", "BMC", "#VMs", "#Free memory", "Remarks"], list.map((host) => ({
    key: host.host,
    cells: [
      [link("hosts/" + host.host, host.host), host.host === master && [" ", el("span", { class: "badge" }, "master")],
        host.role !== "hypervisor" && [" ", el("span", { class: "badge" }, host.role)], host.zone && [" ", dim(host.zone)]],
      [word(host.verdict), host.verdict !== "healthy" && el("span", { class: "dim" }, " ", age(host.verdict_age_ms))],
      path(host.network), path(host.storage), path(host.helper), [path(host.power, host.verdict !== "healthy"), host.power.state !== "none" && !host.power_trusted && el("span", { class: "dim" }, " no proof")],
      host.vms, host.connected && host.load.memory_mib ? `${memory(host.load.memory_free_mib)} of ${memory(host.load.memory_mib)}` : "",
      el("div", { class: "remarks" }, host.verdict !== "healthy" && el("div", null, host.explanation), remarks(host).map((text) => el("div", { class: "warn" }, text))),
    ],
  })));
}

const decisions = (id) => `/v1/hosts/${encodeURIComponent(id)}/decisions`;

export const hosts = {
  title: "Hosts",
  needs: (id, query) => (id ? ["/v1/hosts", ...(onFencingTab(query) ? settingsNeeds(id) : ["/v1/vms", decisions(id)])] : ["/v1/hosts"]),
  render: (id, query) => (id ? tabs(id, onFencingTab(query)) : all(query)),
};

/** @type {(query: URLSearchParams) => boolean} */
const onFencingTab = (query) => query.get("tab") === "fencing";

/**
 * tabs shows a host's status or its fencing settings. A witness is never fenced, and has no tabs.
 * @param {string} id
 * @param {boolean} fencing
 */
function tabs(id, fencing) {
  const host = (value("/v1/hosts") || []).find((h) => h.host === id);
  if (!host || host.role === "witness") return one(id);
  return [
    el("nav", { class: "tabs", "aria-label": "Tabs of " + id, "data-key": "tabs" },
      el("a", { href: `#/hosts/${id}`, "aria-current": !fencing && "page" }, "Status"),
      el("a", { href: `#/hosts/${id}?tab=fencing`, "aria-current": fencing && "page" }, "Fencing")),
    fencing ? [(host.devices || []).length > 0 && section("Saved fence devices", deviceButtons(id), deviceTable([host])), hostFencing(id)] : one(id),
  ];
}

function all(query) {
  const list = value("/v1/hosts");
  if (!list) return el("p", { class: "dim" }, "Asking …");
  const q = query.get("q") || "";
  const found = list.filter((h) => matches(q, h.host, h.verdict, h.zone, h.role, h.address, h.maintenance && "maintenance"));
  return [
    list.length > 8 && filterBox("Filter hosts", "name, zone, verdict …", q, `${found.length} of ${plural(list.length, "host")}`),
    hostTable(found, (value("/v1/status") || {}).master),
  ];
}

function one(id) {
  const host = (value("/v1/hosts") || []).find((h) => h.host === id);
  if (!host) return el("p", null, value("/v1/hosts") ? "There is no such host." : "Asking …");
  const its = (value("/v1/vms") || []).filter((vm) => vm.owner === id);
  return [
    el("p", { class: "lead" }, word(host.verdict), dim(` for ${age(host.verdict_age_ms)}: `), host.explanation),
    hostActions(host), // Above what comes and goes, so that no button moves under a finger.
    actionsRequired(host.action_required, false),
    remarks(host).map((text, i) => el("p", { class: "note warn", "data-key": "remark " + i }, text)),
    host.proof && el("p", { class: "note", "data-key": "proof" }, `Proved dead, ${host.proof.kind}, by ${host.proof.by}, ${when(host.proof.at)}: ${host.proof.detail || ""}`),
    section("Paths of evidence", table("Paths of evidence of " + id, ["Path", "State", "Last life", "Why"], [
      ["Network", host.network], ["Storage", host.storage], ["Helper", host.helper], ["BMC", host.power],
    ].map(([name, view]) => ({ key: name, cells: [name, word(view.state), view.age_ms ? age(view.age_ms) + " ago" : "", view.why] }))),
    host.evidence && observations(host.evidence, "evidence", host.verdict !== "healthy")),
    facts(["Address", host.address], ["Zone", host.zone], ["Role", host.role], ["Boot", host.boot], ["System UUID", host.uuid], ["Networks for VMs", (host.networks || []).join(", ")],
      ["Memory", host.connected && host.load.memory_mib > 0 && `${memory(host.load.memory_free_mib)} of ${memory(host.load.memory_mib)} free`],
      ["Processors", host.connected && host.load.cpus > 0 && `${host.load.cpus}, ${plural(host.load.vcpus_running, "virtual one")} run`],
      ["Watchdog", host.watchdog && watchdogNote(host.watchdog)], ["Incident", host.incident && link("incidents/" + host.incident, host.incident)]),
    host.maintenance && leaving(host.maintenance),
    (host.devices || []).length > 0 && section("Fence devices", deviceTable([host])),
    part("VMs", `VMs (${its.length})`, its.length > 0 ? table("VMs on " + id, ["VM", "State", "Protection", "#Memory"], its.slice(0, 50).map((vm) => ({
      key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), word(vm.state), vm.protected ? "protected" : vm.recovered_by ? "protected by " + vm.recovered_by : "not protected: " + (vm.why || vm.not_protected || ""), memory(vm.memory_mib)],
    }))) : el("p", { class: "dim" }, "None."), its.length > 50 && el("p", null, link("vms?q=" + encodeURIComponent(id), `All ${its.length} VMs`))),
    changes(value(decisions(id)) || []),
  ];
}

function hostActions(host) {
  const on = { host: host.host };
  const fenced = host.power.state !== "none" && host.role !== "witness";
  return el("div", { class: "buttons", role: "group", "aria-label": "What can be done with " + host.host },
    host.role !== "witness" && (host.maintenance ? button("maintenance-end", on) : button("maintenance", on)),
    fenced && [button("blink", on), button("fence-test", on)],
    host.fenced && button("release", on),
    host.verdict !== "healthy" && !host.proof && host.role !== "witness" && button("confirm-dead", on),
    fenced && (host.power.state === "off" || (host.proof && host.power.state !== "on") ? button("power-on", on) : button("power-off", on)),
    (host.wrong_device || (host.devices || []).some((d) => d.failed === "identity")) && button("trust-bmc", on));
}

function leaving(m) {
  const left = m.left || [];
  if (left.length === 0) return null;
  const stands = (vm) => {
    const move = vm.migration;
    if (vm.unprotected) return (vm.why || "not protected") + ": stop or move it by hand";
    if (!move || move.cause !== "maintenance") return m.vms ? "waits for its turn" : "stays, as the operator said";
    return move.result ? `${move.result}: ${move.detail || ""}` : `moves to ${move.to}, ${move.percent || 0} %`;
  };
  return section("VMs still here", table("VMs on a host in maintenance", ["VM", "How it stands"], left.map((vm) => ({ key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), stands(vm)] }))));
}

function changes(list) {
  return list.length > 0 && section("Changes of its verdict", table("Changes of the verdict", ["When", "From", "To", "Why", "By"], list.slice(0, 30).map((d) => ({
    key: d.at + d.to, cells: [when(d.at), d.from ? word(d.from) : "", word(d.to), [d.why, d.evidence && observations(d.evidence, "d" + d.at)], d.by],
  }))));
}

// deviceTable shows the fence devices of hosts with their latest tests.
export function deviceTable(list) {
  return table("Fence devices and their latest tests", ["Host", "Device", "Power", "Test", "Proof", "Tested"], list.flatMap((host) => (host.devices || []).map((d) => ({
    key: `${host.host} ${d.level} ${d.device}`,
    cells: [
      link("hosts/" + host.host, host.host), `${d.device}, ${d.storage ? "storage" : `level ${d.level}`}`, word(d.power),
      d.failed ? [word(d.failed, "bad"), " ", d.detail, d.advice && el("div", { class: "dim" }, d.advice)] : d.tested ? word("passed", "good") : dim("not yet"),
      d.trusted ? "its off would prove" : ["no: ", d.why], d.tested ? `${age(d.age_ms || 0)} ago, took ${age(d.took_ms || 0)}${d.via ? ", via " + d.via : ""}` : "",
    ],
  }))));
}
