// The Settings view, and the Fencing tab of a host.

import { button } from "./actions.js";
import { failure, value } from "./api.js";
import { el, link, section } from "./dom.js";
import { may } from "./session.js";
import { draftOf } from "./settings-draft.js";
import { fencingSections } from "./settings-fencing.js";
import { fillControls, mayEdit, setting } from "./settings-fields.js";
import { configPath, fencingKey, hypervisors, KEYS } from "./settings-keys.js";
import { notifySection } from "./settings-notify.js";
import { saveBar } from "./settings-save.js";
import { table } from "./table.js";

/** @typedef {import("./settings-draft.js").Draft} Draft */

/** @type {(host: string) => string[]} */
export const settingsNeeds = (host) => [configPath(host), KEYS];

export const settings = {
  title: "Settings",
  needs: () => settingsNeeds(""),
  render: () => form("", (draft) => [...fencingSections(draft), hardwareSection(draft), notifySection(draft), overrides(draft)]),
};

/** @type {(host: string) => HTMLElement} */
export const hostFencing = (host) => form(host, fencingSections);

/** @type {(host: string) => HTMLElement} */
export const deviceButtons = (host) =>
  el("div", { class: "buttons", role: "group", "aria-label": `Fence devices of ${host}` }, button("fence-test", { host }), button("blink", { host }));

/** @type {(draft: Draft) => HTMLElement} */
const hardwareSection = (draft) => section("When a host's hardware is failing", setting(draft, "response.hardware.action", {
  label: "Response", words: { migrate: "Migrate its VMs away", report: "Only report it", off: "Do not read sensors" },
  hint: "Haven reads fans, power supplies, temperatures, memory and disks. It live-migrates, and stops no VM.",
}));

/**
 * @param {string} host "" for the cluster
 * @param {(draft: Draft) => HTMLElement[]} sections
 * @returns {HTMLElement}
 */
function form(host, sections) {
  const missing = settingsNeeds(host).find((path) => !value(path));
  if (missing) return el("p", { class: "dim" }, failure(missing) ? `The settings cannot be read: ${failure(missing).message}` : "Loading …");
  const draft = draftOf(host);
  queueMicrotask(() => fillControls(draft)); // once the form is on the page
  return el("form", { id: "settings", "data-key": "settings", "data-scope": host, novalidate: true },
    notes(draft), sections(draft), mayEdit(draft) && saveBar(draft));
}

/**
 * @param {Draft} draft
 * @returns {HTMLElement} Which settings these are, and who can change them.
 */
function notes(draft) {
  const { source, version, stale, hosts } = draft.base;
  const note = (/** @type {string} */ tone, /** @type {unknown[]} */ ...text) => el("p", { class: "note " + tone }, text);
  if (source !== "ledger") {
    return el("div", { "data-key": "notes" }, note("", "This cluster is configured by each host's haven.yaml, so these values are read-only. To edit them here, an admin runs ",
      el("code", null, "haven config adopt"), " once."));
  }
  return el("div", { "data-key": "notes" },
    el("p", { class: "dim" }, `Version ${version}. `,
      draft.host ? ["An empty field inherits from the ", link("settings", "cluster's settings"), "."] : "Each host inherits these values, unless its Fencing tab overrides them."),
    stale && note("warn", "The master cannot be reached. This is the agent's own copy of the settings, and it cannot be changed now."),
    !may("operator") && note("", "Your role is viewer, so the settings are read-only."),
    may("operator") && !may("admin") && note("", "Devices, passwords and recipients need the admin role: ", el("code", null, "haven token create NAME --role admin")),
    hosts.filter((h) => h.problem && (!draft.host || h.host === draft.host)).map((h) => note("warn", `${h.host}: ${h.problem}`)));
}

/**
 * @param {Draft} draft
 * @returns {HTMLElement} The hosts, with the fencing keys that each sets itself.
 */
function overrides(draft) {
  const keys = Object.keys(draft.base.values);
  return section("Hosts", table("Fencing settings of each host", ["Host", "Overrides", "Saved devices"], hypervisors(draft.base.values).map((host) => {
    const prefix = fencingKey(host) + ".";
    const own = keys.filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length));
    return { key: host, cells: [link(`hosts/${host}?tab=fencing`, host), own.join(", "), deviceButtons(host)] };
  }), { noun: "host" }));
}
