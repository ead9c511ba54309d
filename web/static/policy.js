// How a VM is treated: its policy, and whether it is protected.

import { act, read, value } from "./api.js";
import { invalid } from "./causes.js";
import { ask } from "./dialog.js";
import { el } from "./dom.js";
import { choiceText, sourceText } from "./policy-labels.js";
import { parseStartAfter, startAfterText } from "./start-after.js";

export const vmPath = (vm) => "/v1/vms/" + encodeURIComponent(vm);

// The fields of a policy: lists as "haven vm set" writes them, others with their words.
const CHOICES = {
  priority: ["Restart priority", ["highest", "high", "medium", "low", "lowest", "off"]],
  storage_lost: ["If its host loses storage", ["report", "restart-elsewhere"]],
  isolation: ["If its host is cut off from the network", ["leave", "shutdown", "power-off"]],
  io_error: ["After a disk I/O error", ["report", "resume", "restart"]],
  heartbeat: ["If the guest hangs", ["off", "reset", "restart"]],
  failback: ["Migrate back after a failover", ["on", "off"]],
  network_lost: ["If its host loses its network", ["report", "migrate", "ignore"]],
};
const LISTS = {
  allowed_hosts: ["Allowed hosts", "kvm-01, kvm-02", (s) => s, (s) => s],
  preferred_hosts: ["Preferred hosts", "kvm-01", (s) => s, (s) => s],
  groups: ["Groups", "web/keep-apart/strict", (g) => [g.name, g.rule, g.strength].filter(Boolean).join("/"), (text) => {
    const [name, rule, strength, ...more] = text.split("/");
    if (more.length > 0) throw invalid("groups", `"${text}" has more parts than a name, a rule and a strength`);
    return { name, rule, strength };
  }],
  start_after: ["Starts after", "db-1/delay:60 or db-1/tcp:5432/5m", startAfterText, parseStartAfter],
};
const RESTARTS = "Restarts per hour on the same host";

/** @type {(name: string) => string} */
export const fieldLabel = (name) => (name === "restarts_in_place" ? RESTARTS : (CHOICES[name] || LISTS[name])?.[0] || name);

// unsaid tells what counts for a field that has no value.
export const unsaid = (name) => ({ allowed_hosts: "Any host", preferred_hosts: "No preference", groups: "None", start_after: "No other VM" })[name] || "As in Haven's configuration";

/** @param {{policy?: object, configured?: object}} vm The fields that its policy leaves open get the values of the settings. */
export function policyInForce({ policy = {}, configured = {} }) {
  const inherited = Object.keys(configured).filter((name) => !policy[name]);
  return { ...configured, ...policy, from: { ...policy.from, ...Object.fromEntries(inherited.map((name) => [name, "settings"])) } };
}

// policyWords tells a policy's fields in words: name, value.
export function policyWords(policy) {
  return [
    ...Object.entries(CHOICES).map(([name, [label]]) => [name, label, choiceText(name, policy[name])]),
    ["restarts_in_place", RESTARTS, policy.restarts_in_place === undefined ? "" : String(policy.restarts_in_place)],
    ...Object.entries(LISTS).map(([name, [label, , write]]) => [name, label, (policy[name] || []).map(write).join(", ")]),
  ];
}

// askPolicy edits what operators said of a VM. A field that is left empty says nothing:
// the VM's definition or the default counts then.
export async function askPolicy(vm) {
  await read(vmPath(vm));
  const detail = value(vmPath(vm));
  if (!detail) return;
  const said = (detail.wish || {}).policy || {};
  const counts = policyInForce(detail);
  const now = (name, text) => `Now: ${text || unsaid(name)} (${sourceText((counts.from || {})[name])})`;
  const words = Object.fromEntries(policyWords(counts).map(([name, , text]) => [name, text]));
  const list = (name) => (said[name] ? said[name].map(LISTS[name][2]).join(", ") || "none" : "");
  const fields = [
    ...Object.entries(CHOICES).map(([name, [label, options]]) => ({ name, label, value: said[name] || "", hint: now(name, words[name]), options: [["", "Not set here"], ...options.map((o) => [o, choiceText(name, o)])] })),
    { name: "restarts_in_place", label: RESTARTS, number: true, min: 0, max: 100, value: String(said.restarts_in_place ?? ""), hint: now("restarts_in_place", words.restarts_in_place) },
    ...Object.entries(LISTS).map(([name, [label, example]]) => ({ name, label, value: list(name), hint: `For example ${example}, or “none”. ${now(name, words[name])}` })),
  ];
  ask({
    title: `Policy of ${detail.name}`, submit: "Save",
    says: ["These settings override the policy in the VM's libvirt definition. Saving does not restart the VM."],
    fields: [...fields, { name: "reason", label: "Reason (optional)" }, { name: "force", tick: true, hidden: true, label: "Save it anyway" }],
    send: async (v) => {
      const set = {};
      const clear = [];
      // Somebody else may have changed the other fields since the dialog opened.
      const changed = fields.filter((field) => v[field.name].trim() !== field.value);
      if (changed.length === 0) return `You changed nothing in the policy of ${detail.name}.`;
      for (const { name } of changed) {
        const text = v[name].trim();
        if (text === "") clear.push(name);
        else if (LISTS[name]) set[name] = text === "none" ? [] : text.split(",").map((part) => LISTS[name][3](part.trim()));
        else set[name] = name === "restarts_in_place" ? Number(text) : text;
      }
      const { problems } = await act(vmPath(vm) + "/policy", { set, clear, reason: v.reason, force: v.force === "yes" || undefined });
      return problems && el("div", { class: "stack", role: "status" }, el("p", null, "The policy is saved, but check this:"),
        problems.map((text) => el("p", { class: "note warn" }, problemText(text))));
    },
    done: `The policy of ${detail.name} is saved.`,
  });
}

/** @type {(text: string) => string} A problem of a policy begins with the name of its field, which becomes its label. */
export const problemText = (text) => text.replace(/^([a-z_]+)(?:\[\d+\])?(?:\.[a-z_]+)?(?=: )/, (all, name) => (fieldLabel(name) === name ? all : fieldLabel(name)));

export async function askProtection(vm) {
  await read(vmPath(vm));
  const detail = value(vmPath(vm));
  if (!detail) return;
  const wish = (detail.wish || {}).protect;
  ask({
    title: `Protect ${detail.name}?`, submit: "Save",
    says: [
      "If its host fails, a protected VM is restarted on another host. Haven takes over libvirt's autostart for it.",
      "An unprotected VM keeps running, but Haven does not restart it after a failure.",
    ],
    fields: [{
      name: "protect", label: "Protection", value: wish === undefined || wish === null ? "default" : wish ? "yes" : "no",
      options: [["default", "As in Haven's configuration"], ["yes", "Protected"], ["no", "Not protected"]],
    }, { name: "reason", label: "Reason (optional)" }],
    send: (v) => act(vmPath(vm) + "/policy", { protect: v.protect, reason: v.reason }).then(() => undefined),
    done: `The protection setting of ${detail.name} is saved.`,
  });
}
