// @ts-check
// One host on the map: its state, memory and CPU, VMs and paths.

import { el, word } from "./dom.js";
import { PATH_TONES, VM_TONES, hostState, isBroken, isDark, isQuiet, mapAddress, pathName, vmMatches, vmState, vmStates } from "./map-model.js";
import { faultOf, memory, plural } from "./words.js";

/** @typedef {import("./map-model.js").MapHost} MapHost */
/** @typedef {import("./map-model.js").MapVM} MapVM */
/** @typedef {import("./map-model.js").MapPath} MapPath */
/** @typedef {import("./whatif.js").Placement} Placement */

/**
 * @typedef {object} Drawing what all cards of one map share
 * @property {URLSearchParams} query
 * @property {string} filter
 * @property {string} selected
 * @property {string} tabStop the one host that the Tab key leads to
 * @property {boolean} dense
 * @property {boolean} busyKnown whether hosts report their CPU load
 * @property {Placement[]} plan where the selected host's VMs would go
 */

/**
 * @param {MapHost} host
 * @param {Drawing} drawing
 * @returns {HTMLElement}
 */
export function hostCard(host, drawing) {
  const [label, tone] = hostState(host);
  const selected = host.host === drawing.selected;
  const arriving = drawing.plan.filter((vm) => vm.to === host.host);
  const vms = census(host);
  const classes = ["host", "is-" + tone, isDark(host) && "dark", selected && "selected", arriving.length > 0 && "target"];
  return el("li", { class: classes.filter(Boolean).join(" "), "data-key": host.host, "data-state": host.state, "data-quick": true },
    el("div", { class: "host-head" },
      el("a", {
        class: "host-name", href: mapAddress(drawing.query, { host: selected ? "" : host.host }), tabindex: host.host === drawing.tabStop ? "0" : "-1",
        "aria-current": selected && "true", "aria-label": `${host.host}: ${label}, ${vms}`,
      }, host.host),
      badges(host).map((text) => el("span", { class: "badge" }, text)),
      word(label, tone)),
    host.role !== "witness" && bars(host, arriving, drawing.busyKnown),
    el("ul", { class: "paths", "aria-label": "Paths of " + host.host }, (host.paths || []).map(pathChip)),
    el("p", { class: "census" }, vms, arriving.length > 0 && el("b", null, ` + ${arriving.length} from ${drawing.selected}`)),
    tiles(host, arriving, drawing));
}

/** @type {Map<string, {inputs: string, made: HTMLElement}>} by host: copying thousands of tiles is much faster than making them */
const tileCache = new Map();

/**
 * @param {MapHost} host
 * @param {Placement[]} arriving
 * @param {Drawing} drawing
 * @returns {Node}
 */
function tiles(host, arriving, drawing) {
  const inputs = JSON.stringify([host.vms, host.state, arriving, drawing.filter, drawing.dense, host.host === drawing.selected && drawing.plan]);
  let cached = tileCache.get(host.host);
  if (cached?.inputs !== inputs) {
    cached = { inputs, made: el("div", { class: "vms", "data-quick": true }, (host.vms || []).map((vm) => tile(vm, host, drawing)), arriving.map(plannedTile)) };
    tileCache.set(host.host, cached);
  }
  return cached.made.cloneNode(true);
}

/** @type {(host: MapHost) => Array<string | boolean | undefined>} */
const badges = (host) => [
  host.vote === "master" && "master", host.role === "witness" && "witness",
  host.hardware && host.maintenance && "hardware " + host.hardware,
  host.maintenance && host.state !== "up" && "maintenance", host.no_new_vms && host.state === "up" && !host.maintenance && "takes no VMs",
].filter(Boolean);

/**
 * @param {MapHost} host
 * @returns {string}
 */
function census(host) {
  if (host.role === "witness") return "Votes, and runs no VMs";
  const parts = [vmStates(host), host.moved && `${plural(host.moved, "VM")} moved to other hosts`].filter(Boolean);
  return parts.join("; ") || (isDark(host) ? "No VMs are left on it" : "No VMs");
}

/**
 * The last report of a silent host is out of date, so its bars stay empty.
 * @param {MapHost} host
 * @param {Placement[]} arriving
 * @param {boolean} busyKnown
 * @returns {HTMLElement}
 */
function bars(host, arriving, busyKnown) {
  const load = host.load;
  const reports = !isDark(host) && (host.paths || []).some((path) => path.kind === "network" && path.state === "ok");
  if (!load || !load.memory_mib || !reports) return el("div", { class: "bars" }, bar("Memory", 0, 1, "no data"), bar("CPU", 0, 1, "no data"));
  const used = load.memory_mib - (load.memory_free_mib || 0);
  const added = arriving.reduce((sum, vm) => sum + (vm.memory_mib || 0), 0);
  const gib = (/** @type {number} */ mib) => String(Number((mib / 1024).toFixed(mib < 10240 ? 1 : 0)));
  return el("div", { class: "bars" },
    bar("Memory", used, load.memory_mib, `${gib(used)}${added ? " + " + gib(added) : ""} of ${gib(load.memory_mib)} GiB`, added),
    busyKnown ? bar("CPU", load.busy_percent || 0, 100, `${load.busy_percent || 0} % busy`)
      : bar("CPU", load.vcpus_running || 0, load.cpus || 1, `${plural(load.vcpus_running || 0, "vCPU")} on ${load.cpus}`));
}

/** @type {(label: string, value: number, max: number, text: string, added?: number) => HTMLElement[]} */
const bar = (label, value, max, text, added = 0) => [
  el("span", null, label),
  el("span", { class: value + added > 0.9 * max ? "bar full" : "bar", "aria-hidden": "true" },
    added > 0 && el("progress", { class: "added", max, value: value + added }), el("progress", { max, value })),
  el("span", { class: "amount" }, text),
];

/**
 * @param {MapVM} vm
 * @param {MapHost} host
 * @param {Drawing} drawing
 * @returns {HTMLElement}
 */
function tile(vm, host, drawing) {
  const state = vmState(vm, host);
  const found = vmMatches(drawing.filter, vm, host);
  const planned = host.host === drawing.selected ? drawing.plan.find((p) => p.vm === vm.vm) : undefined;
  const stranded = Boolean(planned && !planned.to && !planned.recovered_by);
  const from = (vm.from !== host.host && vm.from) || "";
  const named = !drawing.dense || found || !isQuiet(vm) || from !== "" || stranded;
  const fault = faultOf(vm);
  const [fate, fateTone] = planned?.uncertain ? ["may stay down", "warn"] : ["would stay down", "bad"];
  const note = stranded ? fate : fault && state === "running" ? fault : tileNote({ ...vm, state }, from);
  const obvious = !stranded && host.state !== "up" && (vm.state === "down" || vm.state === "unknown"); // The card says so for all its VMs.
  const classes = ["vm", "is-" + (stranded ? fateTone : fault ? "bad" : VM_TONES[state] || "none"), !named && "dot", vm.unprotected && "unprotected", found && "found", from && "moved"];
  return el("a", {
    class: classes.filter(Boolean).join(" "), href: "#/vms/" + encodeURIComponent(vm.vm), tabindex: "-1", "data-key": vm.vm, "data-state": vm.state, "aria-hidden": !named && "true",
    title: [vm.name, state, memory(vm.memory_mib), vm.unprotected && "not protected", vm.manager && `managed by ${vm.manager}`, vm.why, vm.storage_problem || vm.network_problem || vm.guest?.detail].filter(Boolean).join(", "),
  }, named && [el("span", { class: "vm-name" }, vm.name), note && [" ", el("small", { class: obvious && "unseen" }, note)]]);
}

/**
 * @param {MapVM} vm
 * @param {string} from
 * @returns {string} what a tile says after the name
 */
function tileNote(vm, from) {
  if (vm.state === "migrating" && vm.to) return `migrating to ${vm.to}`;
  if (vm.state !== "running") return vm.state;
  if (from) return `from ${from}`;
  return vm.unprotected ? "unprotected" : vm.manager || "";
}

/** @type {(vm: Placement) => HTMLElement} */
const plannedTile = (vm) => el("span", { class: "vm planned", "data-key": "planned " + vm.vm, title: `${vm.name} would restart here` }, el("span", { class: "vm-name" }, vm.name));

/**
 * A path that works takes one word. Any other gets a line with the reason.
 * @param {MapPath} path
 * @returns {HTMLElement}
 */
function pathChip(path) {
  const name = pathName(path);
  const quiet = !isBroken(path);
  return el("li", { class: quiet ? null : "broken", title: `${name}: ${path.text}`, "data-path": path.kind, "data-state": path.state },
    word(path.state === "none" && !path.name ? `No ${name.replace("Watchdog", "watchdog").replace("Storage lease", "storage lease")}` : name, PATH_TONES[path.state] || "warn"), " ", el("span", { class: quiet ? "unseen" : "why" }, path.text));
}
