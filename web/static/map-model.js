// @ts-check
// The answer of /v1/map, and which of its hosts the map shows in which group.

import { isSilent } from "./contact.js";
import { matches } from "./filter.js";
import { faultOf, plural } from "./words.js";

/**
 * @typedef {object} MapVM
 * @property {string} vm
 * @property {string} name
 * @property {number} [memory_mib]
 * @property {string} state running, migrating, paused, stopped, unknown, down or starting
 * @property {string} [from] the host that it ran on before a failover
 * @property {string} [to] the host that it is migrating to
 * @property {boolean} [unprotected]
 * @property {string} [manager]
 * @property {string} [why] why it is not started
 * @property {import("./words.js").Guest} [guest] set if its guest does not work
 * @property {string} [storage_problem] why it cannot use its disks
 * @property {string} [network_problem] why it is cut off from its network
 */

/**
 * @typedef {object} MapPath
 * @property {string} kind network, store, bmc, watchdog or lease
 * @property {string} [name] of a store
 * @property {string} state ok, warn, down, off, unknown or none
 * @property {string} text
 */

/**
 * @typedef {object} Load
 * @property {number} memory_mib
 * @property {number} memory_free_mib
 * @property {number} cpus
 * @property {number} vcpus_running
 * @property {number} [busy_percent]
 */

/**
 * @typedef {object} MapHost
 * @property {string} host
 * @property {string} [zone]
 * @property {string} role
 * @property {string} [vote]
 * @property {string} state up, suspect, degraded, down, off, on-again, stopped or unknown
 * @property {string} verdict
 * @property {string} [incident]
 * @property {boolean} [maintenance]
 * @property {boolean} [no_new_vms]
 * @property {string} [hardware] degraded or failing
 * @property {number} [moved] how many VMs its present failure has moved to other hosts
 * @property {Load} [load]
 * @property {MapPath[]} [paths]
 * @property {MapVM[]} [vms]
 */

/** @typedef {{hosts: MapHost[], stale?: boolean}} ClusterMap */
/** @typedef {{key: string, title: string, hosts: MapHost[]}} Group */

export const MAP = "/v1/map";

/** A larger map does not fit on a screen, so hosts in trouble leave their zones and come first. */
const FEW_HOSTS = 12;
/** With more VMs than this, those that simply run are drawn without their names. */
const FEW_VMS = 150;

/** @type {Object<string, [string, string]>} the label and the tone of each state of a host */
const HOST_STATES = {
  up: ["Healthy", "good"], suspect: ["Not responding", "warn"], degraded: ["Degraded", "warn"], down: ["Failed", "bad"],
  off: ["Confirmed off", "bad"], "on-again": ["On, not rejoined", "warn"], stopped: ["Agent stopped", "none"], unknown: ["Unknown", "none"],
  "was-up": ["Was up", "none"], maintenance: ["Maintenance", "busy"], warning: ["Warning", "warn"],
  "hardware-degraded": ["Hardware degraded", "warn"], "hardware-failing": ["Hardware failing", "bad"],
};

/** @type {Object<string, string>} more exact labels, by verdict */
const VERDICTS = {
  "agent-down": "Agent down", "storage-lost": "Storage lost", isolated: "Isolated", partitioned: "Partitioned", unreachable: "Unreachable", shutdown: "Shut down",
};

/**
 * @param {MapHost} host
 * @returns {string} the key of HOST_STATES that the page shows for it
 */
function shownState(host) {
  if (host.state !== "up") return host.state;
  if (isSilent()) return "was-up";
  if (host.maintenance) return "maintenance";
  if (host.hardware) return "hardware-" + host.hardware;
  return (host.paths || []).some(isBroken) ? "warning" : "up";
}

/**
 * @param {MapHost} host
 * @returns {[string, string]} the label and the tone of the host's state
 */
export function hostState(host) {
  const [label, tone] = HOST_STATES[shownState(host)] || [host.state, "none"];
  return [(["degraded", "stopped"].includes(host.state) && VERDICTS[host.verdict]) || label, tone];
}

/**
 * @param {MapHost | undefined} mapped undefined if there is no map, so that the verdict is shown
 * @param {{verdict_age_ms: number, maintenance?: {at: string}, proof?: {at: string}}} host the same host in /v1/hosts
 * @returns {number | undefined} for how many ms it has been in the state that is shown, if that is known
 */
export function stateAge(mapped, host) {
  const since = (/** @type {{at: string} | undefined} */ began) => began && Date.now() - Date.parse(began.at);
  if (isSilent()) return undefined;
  switch (mapped && shownState(mapped)) {
    case "maintenance": return since(host.maintenance);
    case "off": return since(host.proof);
    case "warning": case "on-again": case "hardware-degraded": case "hardware-failing": return undefined;
    default: return host.verdict_age_ms;
  }
}

/** @type {Object<string, string>} */
export const VM_TONES = { running: "good", migrating: "busy", starting: "busy", paused: "warn", unknown: "warn", down: "bad", "presumed down": "bad", stopped: "none" };

/** @type {(vm: MapVM, host: MapHost) => string} a VM is known to be down only once its failed host is confirmed off */
export const vmState = (vm, host) => (vm.state === "unknown" && host.state === "down" ? "presumed down" : vm.state);

/** @type {Object<string, string>} */
export const PATH_TONES = { ok: "good", warn: "warn", down: "bad", off: "bad", unknown: "warn", none: "none" };

/** @type {(path: MapPath) => boolean} */
export const isBroken = (path) => path.state !== "ok" && path.state !== "none";

/** @type {(path: MapPath) => string} */
export const pathName = (path) => path.name || { network: "Network", bmc: "BMC", watchdog: "Watchdog", lease: "Storage lease" }[path.kind] || "Storage";

/** @type {(host: MapHost) => boolean} */
export const isDark = (host) => host.state === "down" || host.state === "off";

/** @type {(vm: MapVM) => boolean} */
export const isQuiet = (vm) => (vm.state === "running" && !faultOf(vm)) || vm.state === "stopped";

/**
 * @param {MapHost} host
 * @returns {number} 0 for a host that needs no attention, and more the worse it is
 */
export function urgency(host) {
  const vms = host.vms || [];
  if (vms.some((vm) => vm.state === "down")) return 4;
  if (isDark(host)) return 3;
  if (host.state !== "up" || host.hardware === "failing" || vms.some((vm) => vm.state === "paused" || vm.state === "unknown" || faultOf(vm))) return 2;
  return host.hardware || (host.paths || []).some(isBroken) ? 1 : 0;
}

/** @type {(filter: string, host: MapHost) => boolean} */
const hostMatches = (filter, host) => matches(filter, host.host, host.zone, hostState(host)[0], host.verdict, host.role === "witness" && "witness", host.vote === "master" && "master");

/** @type {(filter: string, vm: MapVM, host: MapHost) => boolean} */
export const vmMatches = (filter, vm, host) => filter.trim() !== "" && matches(filter, vm.name, vmState(vm, host), vm.manager, vm.unprotected ? "unprotected, not protected" : "protected");

/**
 * @param {MapHost[]} hosts
 * @param {string} filter
 * @returns {MapHost[]} the hosts that match, or have a VM that does
 */
export const filtered = (hosts, filter) => hosts.filter((host) => !filter || hostMatches(filter, host) || (host.vms || []).some((vm) => vmMatches(filter, vm, host)));

/** @type {(hosts: MapHost[]) => number} */
export const countVMs = (hosts) => hosts.reduce((sum, host) => sum + (host.vms || []).length, 0);

/** @type {(hosts: MapHost[]) => boolean} */
export const isDense = (hosts) => countVMs(hosts) > FEW_VMS;

/**
 * @param {MapHost} host
 * @returns {string} how many VMs the host has in each state, such as "2 VMs down, 1 stopped"; empty without VMs
 */
export function vmStates(host) {
  const states = ["down", "presumed down", "unknown", "paused", "starting", "migrating", "running", "stopped"];
  return states.map((state) => ({ state, n: (host.vms || []).filter((vm) => vmState(vm, host) === state).length })).filter(({ n }) => n > 0)
    .map(({ state, n }, i) => `${i === 0 ? plural(n, "VM") : n} ${state === "unknown" ? "in an unknown state" : state}`).join(", ");
}

/**
 * @param {MapHost[]} hosts sorted by zone
 * @returns {Group[]}
 */
export function groups(hosts) {
  const urgent = hosts.length > FEW_HOSTS ? hosts.filter(urgency).sort((a, b) => urgency(b) - urgency(a)) : [];
  const zoned = hosts.some((host) => host.zone);
  /** @type {Map<string, Group>} */
  const zones = new Map();
  for (const host of hosts) {
    if (urgent.includes(host)) continue;
    const zone = host.zone || "";
    const title = zone ? `Zone ${zone}` : zoned ? "No zone" : urgent.length > 0 ? "Other hosts" : "All hosts";
    const group = zones.get(zone) || { key: "zone " + zone, title, hosts: [] };
    group.hosts.push(host);
    zones.set(zone, group);
  }
  return [...(urgent.length > 0 ? [{ key: "urgent", title: "Needs attention", hosts: urgent }] : []), ...zones.values()];
}

/**
 * @param {URLSearchParams} query the overview's present query
 * @param {Object<string, string>} changes an empty value removes its key
 * @returns {string} the overview's address with these changes
 */
export function mapAddress(query, changes) {
  const next = new URLSearchParams(query);
  for (const [key, value] of Object.entries(changes)) {
    if (value) next.set(key, value);
    else next.delete(key);
  }
  return "#/" + (String(next) ? "?" + next : "");
}
