// What operators can do, with the consequences named before it is done.

import { askToAddHost, askToUninvite } from "./add-host.js";
import { act, failure, knownAt, read, value } from "./api.js";
import { isOutdated, isSilent } from "./contact.js";
import { ask, tell } from "./dialog.js";
import { testResult } from "./device-test.js";
import { el } from "./dom.js";
import { runDrill } from "./drill-jobs.js";
import { label } from "./format.js";
import { askPolicy, askProtection } from "./policy.js";
import { askToRebalance, askToStopRebalancing } from "./rebalance-dialogs.js";
import { askToControlRoll, askToPlanRoll, askToStartRoll, discardPlan } from "./roll-dialogs.js";
import { logout, may } from "./session.js";
import { age, plural } from "./words.js";

const HOSTS_MS = 6000;

const REASON = { name: "reason", label: "Reason, for the audit log", required: true };
const WHY = { name: "reason", label: "Reason (optional)" };

const hostOf = (name) => (value("/v1/hosts") || []).find((host) => host.host === name) || { host: name, vms: 0 };
// vmOf prefers what is known of the one VM: the list of all may be of before.
const vmOf = (id) => value("/v1/vms/" + encodeURIComponent(id)) || (value("/v1/vms") || []).find((vm) => vm.vm === id) || { vm: id, name: id };
const onHost = (host, verb) => `/v1/hosts/${encodeURIComponent(host)}/${verb}`;
const onVM = (vm, verb) => `/v1/vms/${encodeURIComponent(vm)}/${verb}`;
const itsVMs = (host) => plural(host.vms || 0, "protected VM");

// targetField asks for the host to which a VM should move.
function targetField(vm) {
  const others = (value("/v1/hosts") || []).filter((h) => h.role !== "witness" && h.host !== vm.owner && h.verdict === "healthy");
  return { name: "to", label: "To which host?", options: [["", "Let Haven choose"], ...others.map((h) => [h.host, h.host])] };
}

/** @returns {object} the field for the host on which a VM should start */
function startField() {
  const hosts = (value("/v1/hosts") || []).filter((h) => h.role !== "witness" && h.verdict === "healthy");
  return { name: "host", label: "On which host?", options: [["", "Let Haven choose"], ...hosts.map((h) => [h.host, h.host])] };
}

// power sends a power command and says what became of it.
async function power(host, action, body) {
  const answer = await act(onHost(host, "fence/" + action), body);
  if (answer.status === "failed") throw new Error(answer.detail_text || answer.detail);
  if (answer.status === "begun") return `The ${action} command for ${host} is still running. ${answer.detail}`;
  if (action === "blink") return `The identify light of ${host} ${body.light_s === 0 ? "is off" : "is blinking"}.`;
  return `${host} was powered ${action}${answer.detail ? ": " + (answer.detail_text || answer.detail) : ""}.`;
}

// ACTIONS: who may, what the button says, and what it does with the names it was given.
const ACTIONS = {
  disarm: {
    role: "operator", label: "Disarm recovery", run: () => ask({
      title: "Disarm recovery in the whole cluster?", danger: true, submit: "Disarm",
      says: [
        "Until recovery is armed again, no host is fenced and no VM is started elsewhere, whatever fails. Monitoring continues.",
        "Recoveries in progress finish first, unless you stop them.",
      ],
      fields: [REASON, { name: "now", tick: true, label: "Also stop recoveries in progress" }],
      send: (v) => act("/v1/disarm", { reason: v.reason, now: v.now === "yes" }), done: "Recovery is disarmed. No host is fenced and no VM is restarted until you arm it again.",
    }),
  },
  arm: {
    role: "operator", label: "Arm recovery", hosts: true, run: () => {
      const bad = (value("/v1/hosts") || []).filter((host) => ["failed", "dead"].includes(host.verdict)).map((host) => host.host);
      ask({
        title: "Arm recovery again?", submit: "Arm",
        says: [
          "Recovery resumes at once: failed hosts are fenced, and their VMs are restarted on other hosts.",
          bad.length > 0 ? `This applies now to ${bad.join(", ")}.` : "No host is down at the moment.",
        ],
        fields: [WHY], send: (v) => act("/v1/arm", { reason: v.reason }), done: "Recovery is armed.",
      });
    },
  },
  maintenance: {
    role: "operator", label: "Maintenance …", hosts: true, run: ({ host }) => ask({
      title: `Put ${host} into maintenance?`, submit: "Start maintenance",
      says: [
        `Until maintenance ends, ${host} gets no new VMs and Haven does not fence it.`,
        "If it is powered off meanwhile, VMs that are still on it stay down. They are not restarted on other hosts.",
        "The exception is a migration: until the last protected VM has left, a failure is handled as usual.",
      ],
      fields: [{
        name: "vms", label: `What should happen to its ${itsVMs(hostOf(host))}?`, value: "migrate", remedy: "choose “Leave them running here”",
        options: [["migrate", "Live-migrate them to other hosts"], ["shutdown", "Shut them down, and start them here afterwards"], ["", "Leave them running here"]],
      }, REASON, { name: "later", sends: ["when_possible"], tick: true, label: "Start even if some VMs cannot migrate now" }],
      send: (v) => act(onHost(host, "maintenance"), { reason: v.reason, vms: v.vms || undefined, when_possible: v.later === "yes" || undefined }), done: `${host} is in maintenance.`,
    }),
  },
  "maintenance-end": {
    role: "operator", label: "End maintenance", hosts: true, run: ({ host }) => ask({
      title: `End maintenance of ${host}?`, submit: "End maintenance",
      says: [
        `${host} can get VMs again, and is fenced if it fails.`,
        hostOf(host).verdict === "healthy" ? "" : `It is not healthy now (${label(hostOf(host).verdict || "unknown")}). If it is off, its VMs are restarted on other hosts at once.`,
      ],
      fields: [WHY], send: (v) => act(onHost(host, "maintenance/end"), { reason: v.reason }), done: `${host} has left maintenance.`,
    }),
  },
  blink: {
    role: "operator", label: "Blink light", run: ({ host }) => ask({
      title: `Make the identify light of ${host} blink?`, submit: "Send",
      says: ["The light helps to find the machine in its rack. Nothing else changes."],
      fields: [{ name: "light", label: "For how long?", hint: "With Redfish, it blinks until you turn it off.", value: "", options: [["", "The device's default"], ["60", "1 minute"], ["240", "4 minutes"], ["0", "Turn the light off"]] }],
      send: (v) => power(host, "blink", v.light === "" ? {} : { light_s: Number(v.light) }),
    }),
  },
  "fence-test": {
    role: "operator", label: "Test fence devices", run: ({ host }) => ask({
      title: `Test the fence devices of ${host}?`, submit: "Test",
      says: ["Haven reads the power state from each device, with the saved settings. No power command is sent."],
      send: async () => {
        const answer = await act(onHost(host, "fence/test"), {});
        if ((answer.devices || []).length === 0) return `${host} has no fence device to test.`;
        return el("ul", { role: "status" }, (answer.devices || []).map((d) => el("li", null, `${d.device}, ${d.storage ? "storage" : `level ${d.level}`}: `,
          testResult(d, true), d.failed ? ` ${d.detail_text || d.detail || ""} ${d.advice || ""} ` : ` It reported in ${age(d.took_ms || 0)} that the power is ${d.power}. `,
          d.trusted ? `Haven can use it to confirm a power-off${d.failed ? " once it works" : ""}.` : `Haven cannot use it to confirm a power-off now: ${d.why_text || d.why || ""}`)));
      },
    }),
  },
  "power-off": {
    role: "operator", label: "Power off …", hosts: true, danger: true, run: ({ host }) => ask({
      title: `Power ${host} off?`, danger: true, submit: "Power off", typed: host,
      says: [
        `The host loses power at once, without a shutdown. All VMs on it stop, including its ${itsVMs(hostOf(host))}. ` +
          (hostOf(host).maintenance ? "They stay down until maintenance ends." : "Protected VMs are restarted on other hosts once it is confirmed off."),
        "Haven refuses while the host shows any activity, unless you force it.",
      ],
      fields: [REASON, { name: "force", tick: true, label: "Force it, even if the host still shows activity" }],
      send: (v) => power(host, "off", { reason: v.reason, force: v.force === "yes" }),
    }),
  },
  "power-on": {
    role: "operator", label: "Power on", run: ({ host }) => ask({
      title: `Power ${host} on?`, submit: "Power on", says: ["The host boots and rejoins the cluster. VMs that were restarted on other hosts stay there, unless failback is on."],
      fields: [REASON], send: (v) => power(host, "on", { reason: v.reason }),
    }),
  },
  "confirm-dead": {
    role: "operator", label: "Confirm that it is off …", hosts: true, danger: true, run: ({ host }) => {
      const h = hostOf(host);
      ask({
        title: `Confirm that ${host} is off?`, danger: true, submit: "Confirm that it is off", typed: host,
        says: [
          `Check the machine first. If ${host} is still running, its VMs will run twice and corrupt their disks.`,
          `When you confirm, Haven starts its ${itsVMs(h)} on other hosts at once.`,
          h.network && `What Haven sees now: network ${h.network.state}, storage heartbeat ${h.storage.state}, helper ${h.helper.state}, power ${h.power.state === "none" ? "not monitored" : h.power.state}.`,
        ],
        fields: [{ ...REASON, label: "How did you check? For the audit log" }, { name: "force", tick: true, label: "Force it, even if the host still shows activity" }],
        send: (v) => act(onHost(host, "confirm-dead"), { reason: v.reason, force: v.force === "yes" }),
        done: `You confirmed that ${host} is off. Haven can now restart its VMs on other hosts.`,
      });
    },
  },
  release: {
    role: "operator", label: "Return to service …", run: ({ host }) => ask({
      title: `Return ${host} to service?`, submit: "Return to service", says: [`${host} was fenced, and gets no VMs until an operator has checked and released it.`],
      fields: [{ ...REASON, label: "What did you find? For the audit log" }], send: (v) => act(onHost(host, "fence/release"), { reason: v.reason }), done: `${host} can get VMs again.`,
    }),
  },
  "trust-bmc": {
    role: "admin", label: "Trust its fence device again", run: ({ host }) => ask({
      title: `Trust the fence devices of ${host} again?`, danger: true, submit: "Trust", typed: host,
      says: ["One of these devices seemed to control a different host. Check its address and cabling first: if it does, fencing powers off the wrong machine and VMs run twice.",
        "The trust takes effect once the host reports and the device reads on. To restart the VMs of a silent host, confirm that it is off instead."],
      fields: [REASON], send: async (v) => (await act(onHost(host, "trust-bmc"), { reason: v.reason }))?.notes?.join(" "), done: `The fence devices of ${host} are trusted again.`,
    }),
  },
  acknowledge: {
    role: "operator", label: "Acknowledge the faults …", run: ({ host }) => ask({
      title: `Acknowledge the hardware faults of ${host}?`, submit: "Acknowledge",
      says: [`Its present faults stay listed, but no longer count: Haven stops migrating VMs away from ${host}, and places VMs on it again.`, "A new fault counts as usual."],
      fields: [WHY], send: (v) => act(onHost(host, "acknowledge"), { reason: v.reason }), done: `The faults of ${host} are acknowledged.`,
    }),
  },
  "cap-reset": {
    role: "operator", label: "Reset the power-off limit …", run: () => ask({
      title: "Reset the power-off limit?", danger: true, submit: "Reset the limit",
      says: ["The limit keeps one fault from powering off host after host. Any fencing that waits for it starts at once, so check first that those hosts have really failed."],
      fields: [REASON], send: (v) => act("/v1/fence/cap/reset", { reason: v.reason }), done: "The power-off limit is reset.",
    }),
  },
  start: {
    role: "operator", label: "Start …", run: ({ vm }) => {
      const it = vmOf(vm);
      ask({
        title: `Start ${it.name}?`, submit: "Start",
        says: [it.protected ? `Unless you choose a host, it starts on ${it.owner} if it can, and otherwise on another host that fits.`
          : `It starts on ${it.owner}. If that host is off or has lost its definition, it starts on a host that fits.`],
        fields: it.protected ? [startField(), WHY] : [WHY],
        send: (v) => act(onVM(vm, "start"), { start_on: v.host || undefined, reason: v.reason }), done: `${it.name} is starting.`,
      });
    },
  },
  reboot: {
    role: "operator", label: "Reboot …", run: ({ vm }) => ask({
      title: `Reboot ${vmOf(vm).name}?`, submit: "Reboot",
      says: ["Its guest is asked to reboot, and the VM stays on its host. A guest that ignores the request keeps running."],
      fields: [WHY], send: (v) => act(onVM(vm, "reboot"), { reason: v.reason }), done: `The guest of ${vmOf(vm).name} was asked to reboot.`,
    }),
  },
  shutdown: {
    role: "operator", label: "Shut down …", danger: true, run: ({ vm }) => ask({
      title: `Shut ${vmOf(vm).name} down?`, danger: true, submit: "Shut down",
      says: ["Its guest is asked to shut down, and the VM then stays off until you start it. A guest that ignores the request keeps running."],
      fields: [WHY, { name: "force", tick: true, label: "Power it off at once; unsaved data is lost" }],
      send: (v) => act(onVM(vm, "shutdown"), { reason: v.reason, force: v.force === "yes" }), done: `The shutdown of ${vmOf(vm).name} was requested.`,
    }),
  },
  move: {
    role: "operator", label: "Move …", run: ({ vm }) => {
      const it = vmOf(vm);
      ask({
        title: `Move ${it.name}?`, submit: "Move", says: [`The VM moves from ${it.owner} with its UEFI and TPM state and its snapshots, and stays off.`],
        fields: [targetField(it), WHY], send: (v) => act(onVM(vm, "migrate"), { to: v.to || undefined, reason: v.reason }), done: `${it.name} was moved.`,
      });
    },
  },
  migrate: {
    role: "operator", label: "Migrate …", run: ({ vm }) => {
      const it = vmOf(vm);
      ask({
        title: `Migrate ${it.name}?`, submit: "Migrate",
        says: [`The VM is live-migrated from ${it.owner}, with a short pause at the end. If no host satisfies its policy, the request is refused.`],
        fields: [targetField(it), WHY,
          { name: "later", sends: ["when_possible"], tick: true, label: "If it cannot migrate now, migrate it once it can" }],
        send: (v) => act(onVM(vm, "migrate"), { to: v.to || undefined, reason: v.reason, when_possible: v.later === "yes" || undefined }), done: `Migration of ${it.name} was requested.`,
      });
    },
  },
  "migrate-cancel": {
    role: "operator", label: "Cancel migration …", run: ({ vm }) => ask({
      title: `Cancel the migration of ${vmOf(vm).name}?`, submit: "Stop the migration", says: ["The VM keeps running on its present host, unless the migration has already finished."],
      fields: [WHY], send: (v) => act(onVM(vm, "migrate"), { cancel: true, reason: v.reason }), done: `Haven is cancelling the migration of ${vmOf(vm).name}.`,
    }),
  },
  retry: {
    role: "operator", label: "Try to start it again", run: ({ vm, name }) => ask({
      title: `Try to start ${name || vmOf(vm).name} again?`, submit: "Try again", says: ["Haven stopped trying to start this VM. It will try again, on any suitable host. If it may have left the cluster, first make sure that it runs nowhere."],
      fields: [WHY], send: (v) => act(onVM(vm, "retry"), { reason: v.reason }), done: `Haven is trying to start ${name || vmOf(vm).name} again.`,
    }),
  },
  drill: { role: "operator", label: "Run a drill", run: ({ host }) => runDrill(host) },
  policy: { role: "operator", label: "Change policy …", run: ({ vm }) => askPolicy(vm) },
  protection: { role: "operator", label: "Protection …", run: ({ vm }) => askProtection(vm) },
  "add-host": { role: "admin", label: "Add a host …", run: askToAddHost },
  uninvite: { role: "admin", label: "Revoke …", run: ({ host }) => askToUninvite(host) },
  rebalance: { role: "operator", label: "Rebalance …", first: true, run: askToRebalance },
  "rebalance-cancel": { role: "operator", label: "Stop rebalancing …", run: askToStopRebalancing },
  "roll-plan": { role: "admin", label: "Plan a roll …", run: askToPlanRoll },
  "roll-edit": { role: "admin", label: "Change the plan …", run: askToPlanRoll },
  "roll-discard": { role: "admin", label: "Discard the plan", run: discardPlan },
  "roll-start": { role: "admin", label: "Start the roll …", first: true, run: askToStartRoll },
  "roll-pause": { role: "operator", label: "Pause …", run: () => askToControlRoll("pause") },
  "roll-resume": { role: "admin", label: "Resume …", first: true, run: () => askToControlRoll("resume") },
  "roll-skip": { role: "admin", label: "Skip this step …", run: () => askToControlRoll("skip") },
  "roll-cancel": { role: "admin", label: "End the roll …", danger: true, run: () => askToControlRoll("cancel") },
  "roll-confirm": { role: "admin", label: "Confirm the upgrade …", first: true, run: () => askToControlRoll("confirm") },
  logout: { role: "viewer", label: "Log out", run: logout },
};

// Acts that undo each other share a button, so that the focus stays on it.
const PAIRS = { arm: "disarm", start: "shutdown", "maintenance-end": "maintenance", "power-on": "power-off", "migrate-cancel": "migrate", "roll-resume": "roll-pause", "rebalance-cancel": "rebalance" };

// Every other action needs both this page's agent and a master.
const WITHOUT_AGENT = ["logout", "roll-discard"];
const WITHOUT_MASTER = ["power-on", "fence-test"];

/** @type {(name: string) => boolean} whether the action can be carried out at the moment */
function isPossible(name) {
  if (WITHOUT_AGENT.includes(name)) return true;
  return WITHOUT_MASTER.includes(name) ? !isSilent() : !isOutdated();
}

// button makes the button of an action, or nothing for those who may not and while it is impossible.
export function button(name, names = {}) {
  const action = ACTIONS[name];
  if (!may(action.role) || !isPossible(name)) return null;
  const data = Object.fromEntries(Object.entries(names).map(([key, text]) => ["data-" + key, text]));
  return el("button", { type: "button", "data-do": name, "data-key": PAIRS[name] || name, class: action.danger ? "danger" : action.first && "first", ...data }, action.label);
}

document.addEventListener("click", (event) => {
  const pressed = event.target.closest("[data-do]");
  if (!pressed) return;
  // Dialogs describe hosts, and not every view keeps the list of hosts up to date.
  const stale = ACTIONS[pressed.dataset.do].hosts && (failure("/v1/hosts") || Date.now() - knownAt(["/v1/hosts"]) > HOSTS_MS);
  const names = { ...pressed.dataset };
  (async () => {
    if (stale) await read("/v1/hosts");
    if (stale && failure("/v1/hosts")) throw failure("/v1/hosts");
    await ACTIONS[names.do].run(names);
  })().catch((error) => tell(`Not done: ${error.message}`, "bad"));
});
