// The fencing part of a settings form, for the cluster or for one host.

import { ask } from "./dialog.js";
import { el, part, section } from "./dom.js";
import { draftOf, edit, entries, redraw, remove, typed } from "./settings-draft.js";
import { draftAt, effective, mayEdit, setting } from "./settings-fields.js";
import { fencingKey, hypervisors, keyPart, keysOf } from "./settings-keys.js";

/** @typedef {import("./settings-draft.js").Draft} Draft */
/** @typedef {import("./settings-fields.js").Field} Field */

const ACTIONS = { none: "Do nothing", off: "Power off", reboot: "Reboot", blink: "Blink the identify light" };
const DRIVERS = { ipmi: "IPMI", redfish: "Redfish", command: "Command or fence agent", ceph: "Ceph blocklist", nfs: "NFS server" };
const FEW_HOSTS = 8; // whose addresses are shown unfolded

/** @type {Record<string, Field>} The keys of a device that are always in sight, if its driver has them. */
const DEVICE = {
  driver: { label: "Driver", words: DRIVERS, hint: "" },
  address: { label: "Address", hint: "The address of this host's BMC." },
  username: { label: "User", hint: "" },
  password_file: { label: "Password", hint: "" },
  "redfish.ca_file": { label: "CA file" },
  "redfish.pin": { label: "Certificate pin" },
  "command.program": { label: "Program", hint: "An absolute path. It runs as root, so allowed_programs in each host's haven.yaml must list it. For a fence agent, set the style under More settings." },
  "command.arguments": { label: "Arguments", hint: "One per line. Haven fills in {action}, {address}, {host}, {username} and {password_file}. Never put a password here." },
  "command.words.off": { label: "Action name for power off", hint: 'Replaces {action}. Type "" for an action that the program lacks.' },
  "command.words.on": { label: "Action name for power on", hint: "A reboot is a power off, then a power on." },
  "command.words.status": { label: "Action name for status" },
  "command.words.blink": { label: "Action name for blink", hint: "" },
  "command.words.blink_off": { label: "Action name for light off", hint: "" },
  "command.words.test": { label: "Action name for test" },
  "command.exit_on": { label: "Exit code for on" },
  "command.exit_off": { label: "Exit code for off" },
};

/** @type {Record<string, string[]>} The drivers that use a key or section. Others are for all. */
const USED_BY = {
  address: ["ipmi", "redfish", "command"], username: ["ipmi", "redfish", "command"], password_file: ["ipmi", "redfish", "command"],
  port: ["ipmi", "redfish"], timeout: ["ipmi", "redfish", "ceph"], covers: ["command", "ceph", "nfs"],
  kg_file: ["ipmi"], cipher_suite: ["ipmi"], privilege: ["ipmi"], workaround: ["ipmi"],
  redfish: ["redfish"], command: ["command"], ceph: ["ceph"], nfs: ["nfs"],
};

/** @type {(host: string, name: string) => string} */
const deviceKey = (host, name) => `${fencingKey(host)}.devices.${keyPart(name)}`;

/** @type {(draft: Draft) => string[]} */
const deviceNames = (draft) => [...new Set([...entries(draft, "fencing.devices"), ...entries(draft, fencingKey(draft.host) + ".devices")])];

/**
 * @param {Draft} draft
 * @returns {HTMLElement[]}
 */
export function fencingSections(draft) {
  const at = fencingKey(draft.host);
  const ofHost = draft.host ? "limit" : "limit.per_host";
  const names = deviceNames(draft);
  return [
    section("When a host fails",
      setting(draft, at + ".action", {
        label: draft.host ? "Fence action" : "Default fence action", words: ACTIONS,
        hint: "With “Do nothing” or “Blink”, Haven does not power the host off, and its VMs are not restarted until it is confirmed off in another way.",
      })),
    section("Power-off limit",
      !draft.host && [
        setting(draft, "fencing.limit.count", { label: "In the cluster, at most", hint: "At the limit, Haven powers off no more hosts and raises an alarm." }),
        setting(draft, "fencing.limit.window", { label: "Within", hint: "Such as 30m or 1h." }),
      ],
      setting(draft, `${at}.${ofHost}.count`, { label: draft.host ? "Of this host, at most" : "Of any one host, at most", hint: "With 0, only the cluster's limit applies." }),
      setting(draft, `${at}.${ofHost}.window`, { label: "Within, for one host", hint: "" })),
    ...names.map((name) => device(draft, name)),
    section("Order of devices",
      names.length === 0 && el("p", { class: "note warn" }, "There is no fence device, so Haven cannot power off a failed host."),
      setting(draft, at + ".levels", { label: "Levels", hint: "One level per line, tried in order. All devices on a line must succeed. Type [] for none." }),
      setting(draft, at + ".storage", { label: "Storage devices", hint: "Devices that cut a host off from its storage, one per line." }),
      mayEdit(draft, true) && el("div", { class: "buttons" }, el("button", { type: "button", "data-add-device": true }, "Add a fence device …"))),
  ];
}

/**
 * @param {Draft} draft
 * @param {string} name
 * @returns {HTMLElement}
 */
function device(draft, name) {
  const at = deviceKey(draft.host, name);
  const driver = effective(draft, at + ".driver");
  const uses = (/** @type {string} */ key) => USED_BY[key.split(".")[0]]?.includes(driver) ?? true;
  // A key of another driver stays in sight while it is set, so that it can be cleared.
  const keys = keysOf(at).filter((key) => typed(draft, `${at}.${key}`) || draft.edits.has(`${at}.${key}`) || (uses(key) && (draft.host || key !== "address")));
  const field = (/** @type {string} */ key) =>
    setting(draft, `${at}.${key}`, DEVICE[key] || { label: key, noDefault: driver !== "ipmi" && ["port", "timeout"].includes(key) });
  const hosts = draft.host || !uses("address") ? [] : hypervisors(draft.base.values);
  const own = !draft.host || !entries(draft, "fencing.devices").includes(name);
  return part("device " + name, `Fence device ${name}`,
    Object.keys(DEVICE).filter((key) => keys.includes(key)).map(field),
    hosts.length > 0 && el("details", { "data-key": "addresses", open: draft.added.has(at) && hosts.length <= FEW_HOSTS }, el("summary", null, "Address for each host"),
      hosts.map((host) => setting(draft, deviceKey(host, name) + ".address", { label: host, hint: "" }))),
    el("details", { "data-key": "more" }, el("summary", null, `More settings of ${name}`), keys.filter((key) => !DEVICE[key]).map(field)),
    own && mayEdit(draft, true) && el("div", { class: "buttons", "data-key": "remove" },
      el("button", { type: "button", class: "danger", "data-remove-device": name }, `Remove device ${name}`)));
}

/** @param {string} host */
function askForDevice(host) {
  ask({
    title: "Add a fence device", submit: "Add to the form",
    says: [`It is added for ${host || "all hosts"}, and tried last. Nothing changes until you save.`],
    fields: [
      { name: "name", label: "Name", required: true, value: deviceNames(draftOf(host)).length === 0 ? "bmc" : "" },
      { name: "driver", label: "Driver", options: Object.entries(DRIVERS), value: "ipmi" },
    ],
    done: "The device is in the form. Fill in its settings, then save.",
    send: (/** @type {Record<string, string>} */ answers) => {
      const draft = draftOf(host);
      const name = answers.name.trim();
      if (!/^[a-z0-9][a-z0-9._-]*$/.test(name)) throw new Error("A name may contain only lower-case letters, digits, dots, dashes and underscores.");
      if (deviceNames(draft).includes(name)) throw new Error(`A device named ${name} already exists.`);
      const at = deviceKey(host, name);
      draft.added.add(at);
      draft.edits.set(at + ".driver", answers.driver);
      const order = fencingKey(host) + (["ceph", "nfs"].includes(answers.driver) ? ".storage" : ".levels");
      edit(draft, order, `${effective(draft, order).replace("[]", "")}\n${name}`.trim());
      redraw();
    },
  });
}

/**
 * removeDevice also removes the device from the levels, and the hosts' overrides of it. A host that
 * names a driver of its own for it keeps it.
 * @param {Draft} draft
 * @param {string} name
 */
function removeDevice(draft, name) {
  const heirs = draft.host ? [] : hypervisors(draft.base.values).filter((host) => !typed(draft, deviceKey(host, name) + ".driver"));
  for (const host of [draft.host, ...heirs]) {
    remove(draft, deviceKey(host, name));
    for (const list of [".levels", ".storage"]) {
      const lines = typed(draft, fencingKey(host) + list).split("\n").map((line) => line.split(/[\s,]+/));
      if (!lines.flat().includes(name)) continue;
      const rest = lines.map((line) => line.filter((other) => other !== name).join(", ")).filter(Boolean).join("\n");
      edit(draft, fencingKey(host) + list, host && rest === typed(draft, "fencing" + list) ? "" : rest);
    }
  }
  redraw();
}

document.addEventListener("click", (event) => {
  const pressed = /** @type {Element} */ (event.target).closest("[data-add-device], [data-remove-device]");
  if (!pressed) return;
  const name = pressed.getAttribute("data-remove-device");
  if (name) removeDevice(draftAt(pressed), name);
  else askForDevice(draftAt(pressed).host);
});
