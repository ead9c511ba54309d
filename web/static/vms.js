// VMs: who owns them, how they are treated, and why some are not protected.

import { button } from "./actions.js";
import { failure, value } from "./api.js";
import { dim, el, facts, link, section, table, word } from "./dom.js";
import { failoverText } from "./failover.js";
import { filterBox, matches, pager } from "./filter.js";
import { policyWords, unsaid, vmPath } from "./policy.js";
import { age, memory, plural, when } from "./words.js";

const PAGE = 100; // rows that are shown at once

// state is one word on how a VM stands: a protected one that has no host has no state.
const state = (vm) => (vm.protected && vm.phase !== "owned" ? vm.phase : vm.state);

function remarks(vm) {
  const move = vm.migration;
  return [
    vm.hold && `held, ${vm.hold.reason}: ${vm.hold.detail}`,
    vm.protected && vm.why,
    vm.adapted,
    vm.failback && `failback: ${vm.failback}`,
    ...(vm.failover_problems || []).map(failoverText),
    move && !move.result && `moves to ${move.to}, ${move.percent || 0} %`,
    vm.reason && vm.state !== "running" && `${vm.state}: ${vm.reason}`,
  ].filter(Boolean);
}

/** @param {{hold?: object, failover?: string}} vm */
const troubled = (vm) => Boolean(vm.hold) || vm.failover === "blocked";

const protection = (vm) => (vm.protected ? word("yes") : vm.recovered_by ? [word("yes"), " by " + vm.recovered_by] : [word("no", "none"), " ", el("span", { class: "dim long" }, vm.why || vm.not_protected)]);

export const vms = {
  title: "VMs",
  needs: (id) => (id ? [vmPath(id), "/v1/hosts"] : ["/v1/vms"]),
  render: (id, query) => (id ? one(id) : all(query)),
};

function all(query) {
  const list = value("/v1/vms");
  if (!list) return el("p", { class: "dim" }, "Asking …");
  const q = query.get("q") || "";
  const found = list.filter((vm) => matches(q, vm.name, vm.vm, vm.owner, state(vm), vm.priority, vm.protected || vm.recovered_by ? "protected" : "unprotected", vm.domain, vm.hold && "held " + vm.hold.reason));
  const pages = Math.max(1, Math.ceil(found.length / PAGE));
  const page = Math.min(Math.max(1, Number(query.get("page")) || 1), pages);
  const here = (n) => "#/vms?" + new URLSearchParams({ ...(q ? { q } : {}), page: n });
  return [
    filterBox("Filter VMs", "name, host, state, held …", q, found.length === list.length ? plural(list.length, "VM") : `${found.length} of ${plural(list.length, "VM")}`),
    found.length === 0 ? el("p", { class: "dim", "data-key": "none" }, "None.") :
      table("VMs, their owners and states", ["VM", "State", "Host", "Protected", "Priority", "#Memory", "Remarks"], found.slice((page - 1) * PAGE, page * PAGE).map((vm) => ({
        key: vm.vm + vm.owner,
        cells: [link("vms/" + vm.vm, vm.name), word(state(vm)), vm.owner && link("hosts/" + vm.owner, vm.owner), protection(vm), vm.priority || "", memory(vm.memory_mib),
          el("div", { class: "remarks" }, remarks(vm).map((text) => el("div", { class: troubled(vm) ? "warn" : null }, text)))],
      }))),
    pager(page, pages, here),
  ];
}

function one(id) {
  const vm = value(vmPath(id));
  if (!vm) return el("p", null, failure(vmPath(id)) ? `It cannot be shown: ${failure(vmPath(id)).message}` : "Asking …");
  const move = vm.migration;
  const policy = vm.policy || {};
  return [
    el("p", { class: "lead" }, word(state(vm)), vm.owner && [" on ", link("hosts/" + vm.owner, vm.owner)], vm.protected ? ", protected" : vm.recovered_by ? `, protected by ${vm.recovered_by}` : `, not protected: ${vm.why || vm.not_protected || ""}`),
    el("div", { class: "buttons", role: "group", "aria-label": "What can be done with " + vm.name },
      vm.state === "running" && (move && !move.result ? button("migrate-cancel", { vm: vm.vm }) : button("migrate", { vm: vm.vm })),
      vm.hold && vm.hold.reason === "needs-operator" && button("retry", { vm: vm.vm }), button("policy", { vm: vm.vm }), button("protection", { vm: vm.vm })),
    remarks(vm).map((text) => el("p", { class: "note " + (troubled(vm) ? "warn" : ""), "data-key": text }, text)),
    (vm.problems || []).map((text) => el("p", { class: "note warn", "data-key": text }, "Its policy: " + text)),
    facts(["UUID", vm.vm], ["Memory", memory(vm.memory_mib)], ["Processors", vm.vcpus], ["Epoch", vm.epoch], ["Order", vm.order],
      ["Incident", vm.incident && link("incidents/" + vm.incident, vm.incident)],
      ["Failover", vm.failover], ["UEFI and TPM state replicated", vm.firmware_saved && when(vm.firmware_saved)],
      ["Tied to its host", (vm.obstacles || []).map((o) => o.why).join("; ")]),
    section("Policy", table("Policy of " + vm.name, ["Field", "Value", "From"], policyWords(policy).map(([name, label, text]) => ({ key: name, cells: [label, text || dim(unsaid(name)), (policy.from || {})[name] || ""] }))),
      vm.wish && el("p", { class: "dim" }, `Changed by ${vm.wish.by}, ${when(vm.wish.at)}.`)),
    move && section("Latest migration", el("p", null, `${move.from} to ${move.to || "another host"}, for ${move.cause}${move.by ? ", by " + move.by : ""}, ${when(move.begun_at)}: `,
      move.result ? word(move.result) : `${move.percent || 0} %`, move.detail && ` ${move.detail}`, move.ended_at && ` (took ${age(Date.parse(move.ended_at) - Date.parse(move.begun_at))})`)),
    (vm.treated || []).length > 0 && section("Treatments", table("What was done to it while it did not go on", ["When", "What", "For", "Result"], vm.treated.map((t, i) => ({
      key: "t" + i, cells: [when(t.at), t.do, t.for, [word(t.result), " ", t.detail]],
    })))),
  ];
}
