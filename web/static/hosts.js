// Hosts: both paths, helper, power, verdict, and the evidence for it.

import { button } from "./actions.js";
import { INVITATIONS } from "./add-host.js";
import { failure, value } from "./api.js";
import { paragraphs } from "./banner.js";
import { testResult } from "./device-test.js";
import { dim, el, facts, link, part, section, word } from "./dom.js";
import { observations } from "./evidence.js";
import { duration, loading, migrationProgress } from "./format.js";
import { acknowledgeButton, faultNotes, hardwareRank, hardwareSection, hardwareWord } from "./hardware.js";
import { invitedHosts } from "./invited-hosts.js";
import { MAP, PATH_TONES, VM_TONES, hostState, pathName, stateAge, urgency, vmState, vmStates } from "./map-model.js";
import { canFail, hostPath } from "./map-panel.js";
import { actionsRequired } from "./required.js";
import { deviceButtons, hostFencing, settingsNeeds } from "./settings.js";
import { list, table } from "./table.js";
import { age, memory, plural, when } from "./words.js";

/** @type {(id: string) => import("./map-model.js").MapHost | undefined} undefined while the master is too old to have a map */
const onMap = (id) => value(MAP)?.hosts.find((host) => host.host === id);

/** @type {(host: {host: string, verdict: string}) => HTMLElement} */
const state = (host) => (onMap(host.host) ? word(...hostState(onMap(host.host))) : word(host.verdict));

/**
 * @param {any} host an entry of /v1/hosts
 * @returns {HTMLElement | false} how long it has been in the state that is shown
 */
function stateDuration(host) {
  const ms = stateAge(onMap(host.host), host);
  return ms !== undefined && dim(` for ${duration(ms)}`);
}

/**
 * pathCell shows a host's paths of one kind, or the older summary of them if there is no map.
 * @param {string} id
 * @param {string} kind
 * @param {{state: string}} [older]
 */
function pathCell(id, kind, older) {
  const paths = onMap(id)?.paths.filter((path) => path.kind === kind);
  if (!paths) return older && word(older.state);
  const text = (path) => (path.state === "ok" ? path.name || "OK" : [path.name, path.text].filter(Boolean).join(": "));
  return paths.map((path) => el("div", { class: "path", title: path.text }, word(text(path), PATH_TONES[path.state])));
}

/** @param {{problem: string, test?: string}} mark */
const markRemark = ({ problem, test }) => `${problem} here, so this host is the last choice for that network until traffic reaches a guest on it.` +
  (test ? ` Repair the network, and run: ${test}` : "");

// remarks are what an operator should know of a host that its columns do not tell.
export function remarks(host) {
  return [
    host.maintenance && `In maintenance since ${when(host.maintenance.at)}, by ${host.maintenance.by}${host.maintenance.reason ? ": " + host.maintenance.reason : ""}` +
      (host.maintenance.empty ? ". No VMs are left on it." : ""),
    host.maintenance?.ceph && `Do not reboot it or power it off yet: ${host.maintenance.ceph}.`,
    host.maintenance?.serves && `Do not reboot it or power it off yet: ${host.maintenance.serves}.`,
    host.maintenance?.awaited && `Do not reboot it or power it off yet: ${host.maintenance.awaited[0].why}.`,
    ...(host.cut_off_marks || []).map(markRemark),
    host.hold && !host.summary && `On hold (${host.hold.reason}): ${host.hold.detail}`,
    host.quarantine && (host.quarantine_text || `Gets no VMs: ${host.quarantine}`),
    host.wrong_device && `Haven will not fence it: ${host.wrong_device_text || host.wrong_device}`,
    host.refuses && `Accepts no VMs: ${host.refuses}`,
    !host.registered && "Has never joined the cluster",
    ...(host.devices || []).filter((d) => d.failed).map((d) => `Fence device ${d.device} failed its test (${d.failed}): ${d.detail_text || d.detail}`),
    host.watchdog && host.watchdog.state !== "armed" && watchdogNote(host.watchdog),
    (host.lease?.revoked || host.lease?.awaited) && "Storage lease: " + leaseNote(host.lease),
  ].filter(Boolean);
}

// leaseNote describes a host's storage lease.
function leaseNote(lease) {
  if (lease.revoked) return "Revoked. The host may not use NFS again, and resets itself when it returns.";
  if (lease.left_ms) return `Expiring. The master revokes it in ${age(lease.left_ms)} at the earliest.`;
  if (lease.held) return `Held. The host stops its NFS traffic ${age(lease.term_ms)} after it has lost the master and every store.`;
  return lease.why_not ? `None, because ${lease.why_not}.` : "None at the moment.";
}

// watchdogNote is what a host promises about its watchdog, and, while it is silent, how
// far the proof by time is.
function watchdogNote(w) {
  if (w.stopped) return "Watchdog stopped: it does not reset the host.";
  const left = w.left_ms ? ` (at least ${age(w.left_ms)} left)` : "";
  return `Watchdog ${w.state}: resets the host within ${age(w.bound_ms)} of its last heartbeat on ${(w.stores || []).join(", ")}${w.why ? ": " + (w.why_text || w.why) + left : left}`;
}

/** @param {any[]} all the answer of /v1/hosts */
function hostTable(all) {
  const master = value("/v1/status")?.master;
  const rank = (host) => (onMap(host.host) ? urgency(onMap(host.host)) : Number(host.verdict !== "healthy"));
  const free = (host) => (host.connected && host.load.memory_mib ? host.load.memory_free_mib : undefined);
  const columns = [
    { head: "Host", sort: (h) => h.host, cell: (h) => [link("hosts/" + h.host, h.host), [h.host === master && "master", h.role !== "hypervisor" && h.role].filter(Boolean).map((text) => [" ", el("span", { class: "badge" }, text)])] },
    all.some((h) => h.zone) && { head: "Zone", cell: (h) => h.zone && el("span", { class: "name" }, h.zone) },
    { head: "State", sort: (h) => -rank(h), cell: (h) => [state(h), (h.verdict !== "healthy" || h.maintenance) && stateDuration(h)] },
    { head: "Network", cell: (h) => pathCell(h.host, "network", h.network) },
    { head: "Storage", cell: (h) => pathCell(h.host, "store", h.storage) },
    { head: "BMC", cell: (h) => pathCell(h.host, "bmc", h.power) },
    all.some((h) => h.hardware) && { head: "Hardware", sort: (h) => hardwareRank(h.hardware?.state), cell: (h) => h.role !== "witness" && hardwareWord(h.hardware) },
    { head: "VMs", sort: (h) => onMap(h.host)?.vms?.length ?? h.vms, cell: (h) => (onMap(h.host) ? el("span", { class: "name" }, vmStates(onMap(h.host)) || (h.proof ? "none left" : "none")) : h.vms) },
    { head: "Free memory", number: true, sort: free, cell: (h) => free(h) !== undefined && `${memory(free(h))} of ${memory(h.load.memory_mib)}` },
    { head: "Notes", cell: (h) => el("div", { class: "remarks" }, h.verdict !== "healthy" && el("div", null, h.explanation_text || h.explanation), remarks(h).map((text) => el("div", { class: "warn" }, text)), faultNotes(h.hardware)) },
  ].filter(Boolean);
  return list("Hosts", [...all].sort((a, b) => rank(b) - rank(a)), (h) => h.host, columns, {
    address: true, noun: "host", example: "name, zone or state",
    search: (h) => [h.host, h.verdict, state(h).textContent, h.zone, h.role, h.address, h.host === master && "master", h.maintenance && "maintenance"],
  });
}

const decisions = (id) => `/v1/hosts/${encodeURIComponent(id)}/decisions`;

/** @type {(id: string) => string[]} Only the answer about one host lists its parts. */
const partsNeeds = (id) => (value("/v1/hosts")?.some((host) => host.host === id && host.hardware) ? [hostPath(id)] : []);

export const hosts = {
  title: "Hosts",
  needs: (id, query) => (id ? ["/v1/hosts", ...(onFencingTab(query) ? settingsNeeds(id) : [MAP, decisions(id), ...partsNeeds(id)])] : ["/v1/hosts", MAP, INVITATIONS]),
  render: (id, query) => (id ? tabs(id, onFencingTab(query)) : value("/v1/hosts") ? [el("div", { class: "buttons" }, button("add-host")), hostTable(value("/v1/hosts")), invitedHosts()] : loading("/v1/hosts")),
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

function one(id) {
  const host = (value("/v1/hosts") || []).find((h) => h.host === id);
  if (!host) return value("/v1/hosts") ? el("p", null, "There is no such host. ", link("hosts", "Show all hosts")) : loading("/v1/hosts");
  const mapped = onMap(id);
  return [
    el("p", { class: "lead" }, state(host), stateDuration(host), !host.summary && `: ${host.explanation}`),
    hostActions(host), // Above what comes and goes, so that no button moves under a finger.
    host.summary ? el("div", { class: "card host-summary", "data-key": "summary" }, paragraphs(host.summary, host, host.summary.severity !== "ok")) : actionsRequired(host.action_required, false),
    remarks(host).map((text, i) => el("p", { class: "note warn", "data-key": "remark " + i }, text)),
    mapped && canFail(mapped) && el("p", { "data-key": "what-if" }, link("?host=" + encodeURIComponent(id), `What if ${id} failed now?`)),
    hardwareSection(id, host.hardware && { ...host.hardware, parts: value(hostPath(id))?.hardware?.parts }),
    section("Paths", mapped && table("Paths of " + id, ["Path", "State"], mapped.paths.map((path) => ({
      key: `${path.kind} ${path.name}`, cells: [path.name ? "Store " + path.name : pathName(path), el("div", { class: "path" }, word(path.text, PATH_TONES[path.state]))],
    }))), evidence(host)),
    facts(["Address", host.address], ["Zone", host.zone], ["Role", host.role], ["Boot ID", host.boot], ["System UUID", host.uuid], ["Networks for VMs", (host.networks || []).join(", ")],
      ["Guest networks", (host.guest_networks || []).map((n) => `${n.name} is ${n.state} (${n.detail})`).join("; ")],
      ["Memory", host.connected && host.load.memory_mib > 0 && `${memory(host.load.memory_free_mib)} of ${memory(host.load.memory_mib)} free`],
      ["CPUs", host.connected && host.load.cpus > 0 && `${host.load.cpus}, with ${plural(host.load.vcpus_running, "vCPU")} in use`],
      ["Watchdog", host.watchdog ? watchdogNote(host.watchdog) : host.watchdog_standby && "On standby: " + host.watchdog_standby],
      ["Storage lease", host.lease && leaseNote(host.lease)], ["Incident", host.incident && link("incidents/" + host.incident, host.incident)]),
    host.maintenance && leaving(host.maintenance),
    (host.devices || []).length > 0 && section("Fence devices", deviceTable([host])),
    host.role !== "witness" && vmSection(id),
    changes(value(decisions(id)) || []),
  ];
}

/**
 * evidence is what the detector works from, in its own words.
 * @param {any} host an entry of /v1/hosts
 */
function evidence(host) {
  const paths = [["Network", host.network], ["Storage", host.storage], ["Helper", host.helper], ["BMC", host.power]];
  return el("details", { "data-key": "raw", open: Boolean(failure(MAP)) }, el("summary", null, "Raw evidence"),
    facts(["Verdict", `${host.verdict}: ${host.explanation}`], ["Missing", (host.missing || []).join("; ")], ["Hold", host.hold && `${host.hold.reason}: ${host.hold.detail}`],
      ["Proof", host.proof && `${host.proof.kind}, by ${host.proof.by}, ${when(host.proof.at)}: ${host.proof.detail || ""}`]),
    table("Raw evidence of " + host.host, ["Path", "State", "Last seen", "Detail"], paths.map(([name, view]) => ({
      key: name, cells: [name, word(view.state), view.age_ms ? age(view.age_ms) + " ago" : "", view.why], sort: { 2: view.age_ms },
    }))),
    host.evidence && observations(host.evidence, "evidence", host.verdict !== "healthy"));
}

/** @param {string} id */
function vmSection(id) {
  if (!onMap(id)) return section("VMs", el("p", null, link("vms?q=" + encodeURIComponent(id), `Show the VMs on ${id}`)));
  const its = (onMap(id).vms || []).map((vm) => ({ ...vm, state: vmState(vm, onMap(id)) }));
  return part("VMs", `VMs (${its.length})`, table("VMs on " + id, ["VM", "State", "Protection", "#Memory"], its.map((vm) => ({
    key: vm.vm, sort: { 3: vm.memory_mib },
    cells: [link("vms/" + vm.vm, vm.name), [word(vm.state, VM_TONES[vm.state]), " ", vm.why], vm.unprotected ? "not protected" : vm.manager ? "protected through " + vm.manager : "protected", memory(vm.memory_mib)],
  })), { noun: "VM", empty: "None." }));
}

function hostActions(host) {
  const on = { host: host.host };
  const fenced = host.power.state !== "none" && host.role !== "witness";
  return el("div", { class: "buttons", role: "group", "aria-label": "Actions for " + host.host },
    host.role !== "witness" && (host.maintenance ? button("maintenance-end", on) : button("maintenance", on)),
    fenced && [button("blink", on), button("fence-test", on)],
    host.role !== "witness" && host.verdict === "healthy" && button("drill", on),
    host.fenced && button("release", on),
    acknowledgeButton(host.host, host.hardware),
    host.verdict !== "healthy" && !host.proof && host.role !== "witness" && button("confirm-dead", on),
    fenced && (host.power.state === "off" || (host.proof && host.power.state !== "on") ? button("power-on", on) : button("power-off", on)),
    (host.wrong_device || (host.devices || []).some((d) => d.failed === "identity")) && button("trust-bmc", on));
}

function leaving(m) {
  const left = m.left || [];
  if (left.length === 0) return null;
  const stands = (vm) => {
    const move = vm.migration;
    if (vm.unprotected) return (vm.why || "not protected") + ". Stop or move it yourself.";
    if (!move || move.cause !== "maintenance") return m.vms ? "queued" : "stays here, as requested";
    if (move.waits_for) return `waiting for its ${move.waits_for} before it migrates to ${move.to}`;
    return move.result ? `${move.result}: ${move.detail_text || move.detail || ""}` : `migrating to ${move.to}, ${migrationProgress(move)}`;
  };
  return section("VMs still here", table("VMs on a host in maintenance", ["VM", "Progress"], left.map((vm) => ({ key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), stands(vm)] }))));
}

function changes(list) {
  return list.length > 0 && section("History", table("Changes of the verdict", ["When", "From", "To", "Why", "Master"], list.map((d) => ({
    key: d.at + d.to, sort: { 0: Date.parse(d.at) }, cells: [when(d.at), d.from ? word(d.from) : "", word(d.to), [d.why_text || d.why, d.evidence && observations(d.evidence, "d" + d.at)], d.by],
  })), { noun: "change", pageSize: 20 }));
}

// deviceTable shows the fence devices of hosts with their latest tests.
export function deviceTable(list) {
  return table("Fence devices and their latest tests", ["Host", "Device", "Power", "Test", "Can confirm a power-off", "Tested"], list.flatMap((host) => (host.devices || []).map((d) => ({
    key: `${host.host} ${d.level} ${d.device}`, sort: { 5: d.tested && (d.age_ms || 0) },
    cells: [
      link("hosts/" + host.host, host.host), `${d.device}, ${d.storage ? "storage" : `level ${d.level}`}`, word(d.power),
      [testResult(d, Boolean(d.tested)), d.failed && [" ", d.detail_text || d.detail, d.advice && el("div", { class: "dim" }, d.advice)]],
      d.trusted ? (d.failed ? "once it works" : "yes") : ["no: ", d.why_text || d.why], d.tested ? `${age(d.age_ms || 0)} ago, took ${age(d.took_ms || 0)}${d.via ? ", via " + d.via : ""}` : "",
    ],
  }))), { noun: "device" });
}
