// The dialogs that plan, start and control a roll.

import { act, read } from "./api.js";
import { explainCauses } from "./causes.js";
import { ask } from "./dialog.js";
import { plural } from "./words.js";

export const ROLL = "/v1/roll";

const REASON = { name: "reason", label: "Reason (optional)" };
const MINUTE_MS = 60000;

/** @type {{fields: Record<string, string>, plan?: import("./roll.js").Roll}} What was last entered, and its dry run. */
export const draft = { fields: { reboot: "yes" } };

/** @type {(line: string) => string[]} Quotes group words. Nothing else is special, since no shell runs the line. */
function argumentsOf(line) {
  const words = /(?:[^\s"']|"[^"]*"|'[^']*')+/g;
  if (line.replace(words, "").trim()) throw new Error(`A quote is not closed in: ${line}`);
  return (line.match(words) || []).map((text) => text.replace(/"([^"]*)"|'([^']*)'/g, "$1$2"));
}

/** @type {(words: string[]) => string} */
export const commandLine = (words) => words.map((text) => (/^[^\s"']+$/.test(text) ? text : `'${text.replaceAll("'", `'"'"'`)}'`)).join(" ");

/** @type {(text: string) => string[]} */
const namesOf = (text) => text.split(",").map((name) => name.trim()).filter(Boolean);

/** @param {Record<string, string>} v the dialog's fields */
const requestOf = (v) => ({
  run: argumentsOf(v.run), check: argumentsOf(v.check), reboot: v.reboot === "yes", hosts: namesOf(v.hosts.toLowerCase()), stop: namesOf(v.stop),
  run_timeout_ms: Number(v.runtime) * MINUTE_MS, boot_timeout_ms: Number(v.boottime) * MINUTE_MS, force: v.force === "yes",
});

/** @type {(name: string, label: string, more: object) => import("./causes.js").Field & {value: string}} */
const field = (name, label, more) => ({ name, label, value: draft.fields[name], ...more });

const planFields = () => ({
  fields: [
    field("run", "Program to run on each host", { code: true, hint: "Its full path and arguments. It must be in allowed_programs on each host. Empty to only reboot." }),
    field("reboot", "Reboot each host", { tick: true }),
    field("stop", "VMs to shut down instead of migrating (optional)", { hint: "Separated by commas. No other VM is stopped." }),
  ],
  more: [
    field("hosts", "Only these hosts", { hint: "Separated by commas." }),
    field("check", "Program that must succeed before the next host", { code: true }),
    field("runtime", "Time limit for a program, in minutes", { number: true, min: 1 }),
    field("boottime", "Time limit for a reboot, in minutes", { number: true, min: 1 }),
    field("force", "Go on even if failover is not ready", { tick: true }),
  ],
});

/** @type {(plan: import("./roll.js").Roll) => string[]} why a roll cannot start, with the names of the dialog's fields */
export const planProblems = ({ causes, problems = [] }) => causes?.map((cause) => explainCauses([cause], Object.values(planFields()).flat())) || problems;

export function askToPlanRoll() {
  ask({
    title: "Plan a roll", submit: "Show the plan", says: ["Before anything changes, you see which VMs would migrate or be shut down."],
    ...planFields(),
    send: async (/** @type {Record<string, string>} */ fields) => {
      if (!fields.run.trim() && !fields.reboot) throw new Error("Enter a program, or select “Reboot each host”.");
      Object.assign(draft, { fields, plan: await act(ROLL, { ...requestOf(fields), dry_run: true }) });
    },
  });
}

export function discardPlan() {
  draft.plan = undefined;
  dispatchEvent(new Event("redraw"));
}

export function askToStartRoll() {
  const request = requestOf(draft.fields);
  ask({
    title: `Start the roll of ${plural(draft.plan?.hosts?.length, "host")}?`, submit: "Start the roll", fields: [REASON],
    says: [
      "It goes on if you close this page, and pauses at any failure.",
      request.stop.length > 0 && `These VMs are shut down while their host is updated: ${request.stop.join(", ")}.`,
      "When the agent that serves this page restarts, you have to log in again.",
    ],
    send: async (/** @type {{reason: string}} */ v) => {
      await act(ROLL, { ...request, reason: v.reason });
      await read(ROLL);
      discardPlan();
    },
    done: "The roll has started.",
  });
}

/** @type {Record<string, [question: string, consequence: string, done: string]>} */
const CONTROLS = {
  pause: ["Pause the roll", "What has begun on the current host is not interrupted, but no further step starts.", "The roll is paused."],
  resume: ["Resume the roll", "A step that failed is tried again. Your program runs again only if it failed or its result is unknown.", "The roll goes on."],
  skip: ["Skip this step", "The roll goes on with the next step. A host that could not be emptied is left out, and one that is not back stays in maintenance.", "The step is skipped."],
  cancel: ["End the roll", "The remaining hosts are not updated. The current host stays in maintenance if its program or reboot may have begun.", "The roll is cancelled."],
  confirm: ["Confirm the upgrade", "The cluster starts to use the new version's features. After that, no host can go back to the older version.", "The upgrade is confirmed."],
};

/** @param {string} verb a key of CONTROLS */
export function askToControlRoll(verb) {
  const [submit, consequence, done] = CONTROLS[verb];
  ask({
    title: submit + "?", submit, says: [consequence], fields: [REASON], done,
    send: (/** @type {{reason: string}} */ v) => act(`${ROLL}/${verb}`, { reason: v.reason }),
  });
}
