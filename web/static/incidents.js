// Incidents: what happened to a host, phase by phase, and why.

import { failure, value } from "./api.js";
import { dim, el, facts, link, name, section, table, word } from "./dom.js";
import { actionsRequired } from "./required.js";
import { age, clock, plural, when } from "./words.js";

const at = (time) => (time ? Date.parse(time) : 0);

// phases tells an incident as five steps. Each has a state: done, now, held, waits or
// left out, because the incident ended without it.
export function phases(incident) {
  const zero = at(incident.suspected_at) || at(incident.opened_at);
  const line = (...steps) => (incident.timeline || []).find((entry) => steps.includes(entry.step));
  const judged = line("confirmed") || line("proved") || line("suspected");
  const acted = ["confirmed", "fencing", "proved", "placing", "restarting"].includes(incident.step) || Boolean(incident.proof);
  const vms = (incident.vms || []).filter((vm) => !["excluded", "deleted"].includes(vm.phase));
  const ordered = vms.filter((vm) => vm.ordered_at || vm.phase === "recovered");
  const running = vms.filter((vm) => vm.status === "started" || ["recovered", "resumed"].includes(vm.phase));
  const last = (list, field) => Math.max(0, ...list.map((vm) => at(vm[field])));
  const fenced = (incident.attempts || []).at(-1);
  const steps = [
    { name: "Suspected", at: zero, done: true, text: "a path of it showed no life" },
    { name: "Verdict", at: judged && acted ? at(judged.at) : 0, done: acted, text: because(incident, judged) },
    {
      name: "Proof", at: incident.proof ? at(incident.proof.at) : 0, done: Boolean(incident.proof),
      text: incident.proof ? `${incident.proof.kind} by ${incident.proof.by}: ${incident.proof.detail || ""}`
        : fenced && !fenced.ended_at ? `${fenced.by} is trying to power it off` : "that its boot is over",
    },
    {
      name: "Order", at: last(ordered.filter((vm) => vm.ordered_at), "ordered_at"), done: Boolean(incident.proof) && ordered.length === vms.length,
      text: vms.length === 0 ? "it had no protected VM" : `${ordered.length} of ${plural(vms.length, "VM")} ordered to other hosts`,
    },
    {
      name: "Running", at: last(running, "reported_at"), done: Boolean(incident.proof) && running.length === vms.length,
      text: vms.length === 0 ? "nothing had to start" : `${running.length} of ${plural(vms.length, "VM")} started again`,
    },
  ];
  let open = !incident.closed_at;
  for (const step of steps) {
    step.after = step.at ? Math.max(0, step.at - zero) : null;
    if (step.done) step.state = "done";
    else if (!open) {
      step.state = incident.closed_at ? "left-out" : "waits";
      step.text = "";
    } else {
      step.state = incident.hold || incident.action_required ? "held" : "now";
      if (incident.hold) step.text = `held, ${incident.hold.reason}: ${incident.hold.detail}`;
      open = false;
    }
  }
  return steps;
}

// because tells the verdict with its reason, unless the proof tells the same.
function because(incident, judged) {
  if (!judged) return incident.verdict;
  const same = incident.proof && incident.proof.detail && judged.what.includes(incident.proof.detail);
  return same ? `${incident.verdict}, from ${plural((judged.evidence || []).length, "observation")}` : judged.what;
}

const SAID = { done: "done", now: "under way", held: "held", waits: "not yet", "left-out": "left out" };

export function phaseLine(incident) {
  return el("ol", { class: "phases", "aria-label": `Phases of the incident of ${incident.host}` }, phases(incident).map((step) =>
    el("li", { class: step.state, "data-key": step.name },
      el("span", { class: "phase" }, step.name), " ",
      el("span", { class: "after" }, step.after === null ? SAID[step.state] : (step.after === 0 ? clock(step.at) : "+" + age(step.after)), step.state === "done" ? el("span", { class: "unseen" }, ", done") : ""),
      el("span", { class: "text" }, step.text))));
}

export const outcome = (incident) => (incident.closed_at ? incident.outcome || "closed" : `open: ${incident.step}`);

export const detailPath = (id) => "/v1/incidents/" + encodeURIComponent(id);

// brief is an incident as a box with its phases.
export function brief(incident) {
  const full = value(detailPath(incident.id)) || incident;
  return el("article", { class: "incident " + (full.closed_at ? "closed" : "open"), "data-key": incident.id, "aria-label": `Incident of ${incident.host}` },
    el("p", { class: "head" }, link("incidents/" + incident.id, full.host), " ", word(full.verdict), " ", dim(when(full.suspected_at || full.opened_at)),
      el("span", { class: "outcome" }, outcome(full))),
    actionsRequired(full.action_required), phaseLine(full));
}

export const incidents = {
  title: "Incidents",
  needs: (id) => (id ? [detailPath(id)] : ["/v1/incidents"]),
  render: (id) => (id ? one(id) : all()),
};

function all() {
  const list = value("/v1/incidents");
  if (!list) return el("p", { class: "dim" }, "Asking …");
  if (list.length === 0) return el("p", null, "There was none. An incident begins when a host is suspected, and tells all that is done about it.");
  return table("Incidents, the latest first", ["Host", "Since", "Verdict", "State", "#Took", "#VMs", "Held"], list.map((incident) => ({
    key: incident.id,
    cells: [
      link("incidents/" + incident.id, incident.host), when(incident.suspected_at || incident.opened_at), word(incident.verdict),
      incident.closed_at ? incident.outcome : word(incident.step),
      incident.closed_at ? age(at(incident.closed_at) - (at(incident.suspected_at) || at(incident.opened_at))) : "",
      (incident.vms || []).length, incident.action_required ? actionsRequired(incident.action_required) : incident.hold ? `${incident.hold.reason}: ${incident.hold.detail}` : "",
    ],
  })));
}

function one(id) {
  const incident = value(detailPath(id));
  if (!incident) return el("p", null, failure(detailPath(id)) ? `It cannot be shown: ${failure(detailPath(id)).message}` : "Asking …");
  const zero = at(incident.suspected_at) || at(incident.opened_at);
  const offset = (time) => (time ? "+" + age(Math.max(0, at(time) - zero)) : "");
  const vms = incident.vms || [];
  const attempts = incident.attempts || [];
  return [
    actionsRequired(incident.action_required),
    phaseLine(incident),
    facts(["Host", link("hosts/" + incident.host, incident.host)], ["State", outcome(incident)], ["Suspected", when(zero)], ["Closed", incident.closed_at && when(incident.closed_at)],
      ["Boot", incident.boot], ["On the host itself", incident.response], ["Recording", incident.recording && `${incident.recording.path} on ${incident.recording.host}: haven replay ${incident.id}`]),
    vms.length > 0 && section("Its VMs", table("VMs of this incident", ["VM", "Now on", "Ordered", "Report", "What"], vms.map((vm) => ({
      key: vm.vm,
      cells: [link("vms/" + vm.vm, vm.name), vm.owner && name(vm.owner), offset(vm.ordered_at), [vm.awaits_proof ? word("awaits proof", "warn") : word(vm.status || vm.phase), " ", offset(vm.reported_at)],
        [vm.hold && `held, ${vm.hold.reason}: ${vm.hold.detail} `, vm.explanation]],
    })))),
    attempts.length > 0 && section("Fence attempts", table("Fence attempts of this incident", ["Attempt", "Action", "By", "Begun", "Ended", "What came of it"], attempts.map((a) => ({
      key: "a" + a.n, cells: [a.n, a.action, a.by && name(a.by), offset(a.begun_at), offset(a.ended_at), [a.proved ? "proved off. " : "", a.nothing_sent ? "No power command was sent. " : "", a.detail]],
    })))),
    section("Time line", incident.dropped > 0 && el("p", { class: "dim" }, `${plural(incident.dropped, "line")} from its middle are not kept.`),
      table("Time line of this incident", ["After", "Step", "What", "By"], (incident.timeline || []).map((entry, i) => ({
        key: "t" + i, cells: [offset(entry.at), word(entry.step), [entry.what, entry.evidence && observations(entry.evidence, "e" + i)], entry.by && name(entry.by)],
      })))),
  ];
}

// observations shows the evidence behind a conclusion, folded: one line for each question
// and answer, with all who gave it.
export function observations(list, key, open) {
  const groups = new Map();
  for (const e of list) {
    const head = e.kind + (e.store ? ` on ${e.store}` : "");
    const group = groups.get(head + e.value) || { head, value: e.value, by: [] };
    group.by.push(`${e.observer}, ${age(e.age_ms)} old${e.detail ? ` (${e.detail})` : ""}`);
    groups.set(head + e.value, group);
  }
  return el("details", { "data-key": key, open }, el("summary", null, plural(list.length, "observation")),
    el("ul", { class: "evidence" }, [...groups.values()].map((g) => el("li", { "data-key": g.head + g.value }, `${g.head}: `, word(g.value), ` by ${g.by.join("; ")}`))));
}
