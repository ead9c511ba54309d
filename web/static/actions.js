// What operators can do, with the consequences named before it is done.

import { act, value } from "./api.js";
import { ask, tell } from "./dialog.js";
import { el, word } from "./dom.js";
import { askPolicy, askProtection } from "./policy.js";
import { logout, may } from "./session.js";
import { age, plural } from "./words.js";

const REASON = { name: "reason", label: "Reason, for the record", required: true };
const WHY = { name: "reason", label: "Reason, for the record (may be left out)" };

const hostOf = (name) => (value("/v1/hosts") || []).find((host) => host.host === name) || { host: name, vms: 0 };
// vmOf prefers what is known of the one VM: the list of all may be of before.
const vmOf = (id) => value("/v1/vms/" + encodeURIComponent(id)) || (value("/v1/vms") || []).find((vm) => vm.vm === id) || { vm: id, name: id };
const onHost = (host, verb) => `/v1/hosts/${encodeURIComponent(host)}/${verb}`;
const onVM = (vm, verb) => `/v1/vms/${encodeURIComponent(vm)}/${verb}`;
const itsVMs = (host) => plural(host.vms || 0, "protected VM");

// power sends a power command and says what became of it.
async function power(host, action, body) {
  const answer = await act(onHost(host, "fence/" + action), body);
  if (answer.status === "failed") throw new Error(answer.detail);
  if (answer.status === "begun") return `${action} of ${host} has begun. ${answer.detail}`;
  if (action === "blink") return `The identify light of ${host} ${body.light_s === 0 ? "is off" : "is blinking"}.`;
  return `${host}: ${action} done. ${answer.detail || ""}`;
}

// ACTIONS: who may, what the button says, and what it does with the names it was given.
const ACTIONS = {
  disarm: {
    role: "operator", label: "Disarm recovery", run: () => ask({
      title: "Disarm recovery in the whole cluster?", danger: true, submit: "Disarm",
      says: [
        "Until somebody arms it again, no host is fenced and no VM is started elsewhere, whatever fails. Hosts are watched on.",
        "Recoveries that are under way are finished first, unless you stop them.",
      ],
      fields: [REASON, { name: "now", tick: true, label: "Stop what is under way, too" }],
      send: (v) => act("/v1/disarm", { reason: v.reason, now: v.now === "yes" }), done: "Recovery is disarmed: nothing is fenced or started until it is armed again.",
    }),
  },
  arm: {
    role: "operator", label: "Arm recovery", run: () => {
      const bad = (value("/v1/hosts") || []).filter((host) => ["failed", "dead"].includes(host.verdict)).map((host) => host.host);
      ask({
        title: "Arm recovery again?", submit: "Arm",
        says: [
          "What was held goes on at once: hosts that have failed are fenced, and their VMs are started elsewhere.",
          bad.length > 0 ? `That is so now for ${bad.join(", ")}.` : "No host has failed now.",
        ],
        fields: [WHY], send: (v) => act("/v1/arm", { reason: v.reason }), done: "Recovery is armed.",
      });
    },
  },
  maintenance: {
    role: "operator", label: "Maintenance …", run: ({ host }) => ask({
      title: `Put ${host} into maintenance?`, submit: "Begin maintenance",
      says: [
        `${host} is given no VMs and gets no power command until the maintenance ends.`,
        "If it is powered off meanwhile, the VMs that are still there wait for it: they are not started elsewhere.",
      ],
      fields: [{
        name: "vms", label: `What becomes of its ${itsVMs(hostOf(host))}?`, value: "migrate",
        options: [["migrate", "Move them to other hosts while they run"], ["shutdown", "Shut them down; they start here afterwards"], ["", "Leave them running here"]],
      }, REASON, { name: "later", tick: true, label: "Begin even if some VMs cannot migrate now" }],
      send: (v) => act(onHost(host, "maintenance"), { reason: v.reason, vms: v.vms || undefined, when_possible: v.later === "yes" || undefined }), done: `${host} is in maintenance.`,
    }),
  },
  "maintenance-end": {
    role: "operator", label: "End maintenance", run: ({ host }) => ask({
      title: `End the maintenance of ${host}?`, submit: "End maintenance",
      says: [
        `${host} is judged, fenced and given VMs again as any other.`,
        hostOf(host).verdict === "healthy" ? "" : `It is ${hostOf(host).verdict} now: if it is off, its VMs are started elsewhere at once.`,
      ],
      fields: [WHY], send: (v) => act(onHost(host, "maintenance/end"), { reason: v.reason }), done: `The maintenance of ${host} is over.`,
    }),
  },
  blink: {
    role: "operator", label: "Blink light", run: ({ host }) => ask({
      title: `Make the identify light of ${host} blink?`, submit: "Send",
      says: ["The light helps to find the machine in its rack. Nothing else changes."],
      fields: [{ name: "light", label: "For how long?", value: "", options: [["", "As long as the device does by itself"], ["60", "1 minute"], ["240", "4 minutes"], ["0", "Put the light out"]] }],
      send: (v) => power(host, "blink", v.light === "" ? {} : { light_s: Number(v.light) }),
    }),
  },
  "fence-test": {
    role: "operator", label: "Test fence devices", run: ({ host }) => ask({
      title: `Test the fence devices of ${host}?`, submit: "Test",
      says: ["Each device is asked for the power state, with the saved settings. No power command is sent."],
      send: async () => {
        const answer = await act(onHost(host, "fence/test"), {});
        if ((answer.devices || []).length === 0) return `${host} has no fence device to test.`;
        return el("ul", { role: "status" }, (answer.devices || []).map((d) => el("li", null, `${d.device}, ${d.storage ? "storage" : `level ${d.level}`}: `,
          d.failed ? [word(d.failed, "bad"), ` ${d.detail || ""} ${d.advice || ""} `] : [word("passed", "good"), ` It answered in ${age(d.took_ms || 0)} that the power is ${d.power}. `],
          d.trusted ? "Haven can use it to confirm a power-off." : `Haven cannot use it to confirm a power-off now: ${d.why || ""}`)));
      },
    }),
  },
  "power-off": {
    role: "operator", label: "Power off …", danger: true, run: ({ host }) => ask({
      title: `Power ${host} off?`, danger: true, submit: "Power off", typed: host,
      says: [
        `The machine loses its power at once, without a shutdown, and so does all that runs on it: ${itsVMs(hostOf(host))} now. ` +
          (hostOf(host).maintenance ? "Its VMs wait for the end of its maintenance." : "Protected VMs are started on other hosts once it is proved off."),
        "It is refused while anything shows that the host lives, unless you overrule that.",
      ],
      fields: [REASON, { name: "force", tick: true, label: "Even though something shows that it lives" }],
      send: (v) => power(host, "off", { reason: v.reason, force: v.force === "yes" }),
    }),
  },
  "power-on": {
    role: "operator", label: "Power on", run: ({ host }) => ask({
      title: `Power ${host} on?`, submit: "Power on", says: ["It boots, joins the cluster and is given VMs again. VMs that were started elsewhere stay there, unless failback is on."],
      fields: [REASON], send: (v) => power(host, "on", { reason: v.reason }),
    }),
  },
  "confirm-dead": {
    role: "operator", label: "Confirm that it is off …", danger: true, run: ({ host }) => {
      const h = hostOf(host);
      ask({
        title: `Say that ${host} is off?`, danger: true, submit: "It is off", typed: host,
        says: [
          `What is known: ${h.verdict || "unknown"}, ${h.explanation || "nothing more"}. ` +
            ["network", "storage", "helper", "power"].filter((path) => h[path]).map((path) => `${path} ${h[path].state}`).join(", ") + ".",
          `Your word is taken as proof: Haven starts its ${itsVMs(h)} on other hosts at once. If ${host} still runs, they run twice and destroy their disks. Look at the machine first.`,
        ],
        fields: [{ ...REASON, label: "How do you know? For the record" }, { name: "force", tick: true, label: "Even though something shows that it lives" }],
        send: (v) => act(onHost(host, "confirm-dead"), { reason: v.reason, force: v.force === "yes" }),
        done: `${host} is proved dead by your word; its VMs are started elsewhere.`,
      });
    },
  },
  release: {
    role: "operator", label: "Release", run: ({ host }) => ask({
      title: `Give ${host} VMs again?`, submit: "Release", says: [`${host} was fenced and is given no VMs until somebody has looked at it.`],
      fields: [{ ...REASON, label: "What did you find? For the record" }], send: (v) => act(onHost(host, "fence/release"), { reason: v.reason }), done: `${host} may be given VMs again.`,
    }),
  },
  "trust-bmc": {
    role: "admin", label: "Trust its fence device again", run: ({ host }) => ask({
      title: `Trust the fence devices of ${host} again?`, danger: true, submit: "Trust", typed: host,
      says: ["A device of it seemed to be another host's. If it is, the next power-off hits a healthy machine, and an “off” about it starts VMs twice."],
      fields: [REASON], send: (v) => act(onHost(host, "trust-bmc"), { reason: v.reason }), done: `The fence devices of ${host} are trusted again.`,
    }),
  },
  "cap-reset": {
    role: "operator", label: "Lift the limit of power-downs", run: () => ask({
      title: "Let the power-downs so far count no more?", danger: true, submit: "Lift the limit",
      says: ["The limit keeps one mistake from powering down host after host. What it holds now goes on at once: make sure that the next power-down is right."],
      fields: [REASON], send: (v) => act("/v1/fence/cap/reset", { reason: v.reason }), done: "The power-downs so far count no more.",
    }),
  },
  migrate: {
    role: "operator", label: "Migrate …", run: ({ vm }) => {
      const it = vmOf(vm);
      const others = (value("/v1/hosts") || []).filter((h) => h.role !== "witness" && h.host !== it.owner && h.verdict === "healthy");
      ask({
        title: `Migrate ${it.name}?`, submit: "Migrate",
        says: [`It moves away from ${it.owner} while it runs. It pauses for a moment at the end. No rule of its policy is broken for that: if no host suits it, the request is refused.`],
        fields: [{ name: "to", label: "To which host?", options: [["", "The one that suits it best"], ...others.map((h) => [h.host, h.host])] }, WHY,
          { name: "later", tick: true, label: "If it cannot migrate now, migrate it once it can" }],
        send: (v) => act(onVM(vm, "migrate"), { to: v.to || undefined, reason: v.reason, when_possible: v.later === "yes" || undefined }), done: `${it.name} is to move.`,
      });
    },
  },
  "migrate-cancel": {
    role: "operator", label: "Call the migration back", run: ({ vm }) => ask({
      title: `Call the migration of ${vmOf(vm).name} back?`, submit: "Call back", says: ["It goes on where it is, unless it has arrived already."],
      fields: [WHY], send: (v) => act(onVM(vm, "migrate"), { cancel: true, reason: v.reason }), done: `${vmOf(vm).name} stays where it is.`,
    }),
  },
  retry: {
    role: "operator", label: "Try to start it again", run: ({ vm }) => ask({
      title: `Try to start ${vmOf(vm).name} again?`, submit: "Try again", says: ["Its attempts were used up. It is started on any host that suits it, as after a failure."],
      fields: [WHY], send: (v) => act(onVM(vm, "retry"), { reason: v.reason }), done: `${vmOf(vm).name} is tried again.`,
    }),
  },
  policy: { role: "operator", label: "Change policy …", run: ({ vm }) => askPolicy(vm) },
  protection: { role: "operator", label: "Protection …", run: ({ vm }) => askProtection(vm) },
  logout: { role: "viewer", label: "Log out", run: logout },
};

// Acts that undo each other share a button, so that the focus stays on it.
const PAIRS = { arm: "disarm", "maintenance-end": "maintenance", "power-on": "power-off", "migrate-cancel": "migrate" };

// button makes the button of an action, or nothing for those who may not.
export function button(name, names = {}) {
  const action = ACTIONS[name];
  if (!may(action.role)) return null;
  const data = Object.fromEntries(Object.entries(names).map(([key, text]) => ["data-" + key, text]));
  return el("button", { type: "button", "data-do": name, "data-key": PAIRS[name] || name, class: action.danger ? "danger" : null, ...data }, action.label);
}

document.addEventListener("click", (event) => {
  const pressed = event.target.closest("[data-do]");
  if (!pressed) return;
  Promise.resolve(ACTIONS[pressed.dataset.do].run({ ...pressed.dataset })).catch((error) => tell(`Not done: ${error.message}`, "bad"));
});
