// How far the recovery of a failed host has come, in five steps.

import { el } from "./dom.js";

/** @typedef {import("./incidents.js").Incident} Incident */

const STATES = { done: "done", now: "in progress", held: "blocked", waits: "not yet", "left-out": "skipped" };
const ACTED = ["confirmed", "fencing", "proved", "placing", "restarting"];

/**
 * @param {Incident} incident
 * @returns {HTMLElement | false} false for an incident in which Haven does not recover a host
 */
export function progress(incident) {
  const proved = Boolean(incident.proof);
  const acted = proved || ACTED.includes(incident.step);
  if (!acted && (incident.closed_at || !["suspect", "failed"].includes(incident.verdict))) return false;
  const vms = (incident.vms || []).filter((vm) => !["excluded", "deleted"].includes(vm.phase));
  const running = (/** @type {import("./incidents.js").IncidentVM} */ vm) => vm.status === "started" || ["recovered", "resumed"].includes(vm.phase);
  const steps = [
    { key: "Suspected", name: "Detected", done: true },
    { key: "Verdict", name: "Diagnosed", done: acted },
    { key: "Proof", name: "Confirmed off", done: proved },
    { key: "Order", name: "VMs placed", done: proved && vms.every((vm) => vm.ordered_at || running(vm)) },
    { key: "Running", name: "VMs running", done: proved && vms.every(running) },
  ];
  const next = steps.find((step) => !step.done);
  const blocked = incident.hold || incident.action_required;
  return el("ol", { class: "steps", "aria-label": `Recovery of ${incident.host}`, "data-key": "steps" }, steps.map((step) => {
    const state = step.done ? "done" : incident.closed_at ? "left-out" : step !== next ? "waits" : blocked ? "held" : "now";
    return el("li", { class: state, "data-key": step.key }, step.name, el("span", { class: state === "done" || state === "waits" ? "unseen" : null }, ": " + STATES[state]));
  }));
}
