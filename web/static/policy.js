// How a VM is treated: its policy, and whether it is protected.

import { act, read, value } from "./api.js";
import { ask } from "./dialog.js";

export const vmPath = (vm) => "/v1/vms/" + encodeURIComponent(vm);

// The fields of a policy: lists as "haven vm set" writes them, others with their words.
const CHOICES = {
  priority: ["Priority of its start", ["highest", "high", "medium", "low", "lowest", "off"]],
  storage_lost: ["When its host loses the storage", ["report", "restart-elsewhere"]],
  isolation: ["When its host is isolated", ["leave", "shutdown", "power-off"]],
  io_error: ["When a disk fails it", ["report", "resume", "restart"]],
  heartbeat: ["When its guest hangs", ["off", "reset", "restart"]],
  failback: ["Migrates back after a failure", ["on", "off"]],
};
const LISTS = {
  allowed_hosts: ["Allowed hosts", "kvm-01, kvm-02", (s) => s, (s) => s],
  preferred_hosts: ["Preferred hosts", "kvm-01", (s) => s, (s) => s],
  groups: ["Groups", "web/keep-apart/strict", (g) => [g.name, g.rule, g.strength].filter(Boolean).join("/"), (text) => {
    const [name, rule, strength] = text.split("/");
    return { name, rule, strength };
  }],
  start_after: ["Starts after", "db-1/tcp:5432/300", (a) => [a.vm, a.ready, a.timeout_s].filter(Boolean).join("/"), (text) => {
    const [vm, ready, timeout] = text.split("/");
    return { vm, ready, timeout_s: timeout ? Number(timeout) : undefined };
  }],
};

// unsaid tells what counts for a field that has no value.
export const unsaid = (name) => (["storage_lost", "isolation", "failback"].includes(name) ? "as its host's configuration says" : "nothing");

// policyWords tells a policy's fields in words: name, value.
export function policyWords(policy) {
  return [
    ...Object.entries(CHOICES).map(([name, [label]]) => [name, label, policy[name] || ""]),
    ["restarts_in_place", "Restarts in place before it moves", policy.restarts_in_place === undefined ? "" : String(policy.restarts_in_place)],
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
  const counts = detail.policy || {};
  const now = (name, text) => `In force: ${text || unsaid(name)} (${(counts.from || {})[name] || "default"})`;
  const words = Object.fromEntries(policyWords(counts).map(([name, , text]) => [name, text]));
  const list = (name) => (said[name] ? said[name].map(LISTS[name][2]).join(", ") || "none" : "");
  ask({
    title: `Policy of ${detail.name}`, submit: "Save",
    says: ["What is set here comes before what the VM's definition says, from the next failure on. The VM is not touched now."],
    fields: [
      ...Object.entries(CHOICES).map(([name, [label, options]]) => ({ name, label, value: said[name] || "", hint: now(name, words[name]), options: [["", "Not set here"], ...options.map((o) => [o, o])] })),
      { name: "restarts_in_place", label: "Restarts in place before it moves", number: true, min: 0, max: 100, value: said.restarts_in_place, hint: now("restarts_in_place", words.restarts_in_place) },
      ...Object.entries(LISTS).map(([name, [label, example]]) => ({ name, label, value: list(name), hint: `Such as ${example}; “none” for none. ${now(name, words[name])}` })),
      { name: "reason", label: "Reason, for the record (may be left out)" },
    ],
    send: async (v) => {
      const set = {};
      const clear = [];
      for (const name of [...Object.keys(CHOICES), "restarts_in_place", ...Object.keys(LISTS)]) {
        const text = v[name].trim();
        if (text === "") {
          if (said[name] !== undefined && said[name] !== "") clear.push(name);
        } else if (LISTS[name]) set[name] = text === "none" ? [] : text.split(",").map((part) => LISTS[name][3](part.trim()));
        else set[name] = name === "restarts_in_place" ? Number(text) : text;
      }
      await act(vmPath(vm) + "/policy", { set, clear, reason: v.reason });
    },
    done: `The policy of ${detail.name} is saved.`,
  });
}

export async function askProtection(vm) {
  await read(vmPath(vm));
  const detail = value(vmPath(vm));
  if (!detail) return;
  const wish = (detail.wish || {}).protect;
  ask({
    title: `Protect ${detail.name}?`, submit: "Save",
    says: [
      "A protected VM is started on another host when its own dies. Its start is Haven's: the VM manager's autostart is taken over.",
      "A VM that is not protected runs on untouched, and Haven does not start it any more, wherever it fails.",
    ],
    fields: [{
      name: "protect", label: "Protection", value: wish === undefined || wish === null ? "default" : wish ? "yes" : "no",
      options: [["default", "As the configuration says"], ["yes", "Protected"], ["no", "Not protected"]],
    }, { name: "reason", label: "Reason, for the record (may be left out)" }],
    send: (v) => act(vmPath(vm) + "/policy", { protect: v.protect, reason: v.reason }).then(() => undefined),
    done: `Said of ${detail.name}.`,
  });
}
