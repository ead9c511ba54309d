// Saving a draft: the preview, the request, and what to do after a refusal.

import { act, read } from "./api.js";
import { causesOf, explainCauses, fieldNamed } from "./causes.js";
import { ask, tell } from "./dialog.js";
import { el } from "./dom.js";
import { may } from "./session.js";
import { discard, isDirty, latest, rebase, redraw, requestOf } from "./settings-draft.js";
import { draftAt, formFields } from "./settings-fields.js";
import { CONFIG, configPath, SECRET } from "./settings-keys.js";

/** @typedef {import("./settings-draft.js").Draft} Draft */
/** @typedef {{key: string, old?: string, new?: string}} Change */

/**
 * @typedef {object} Result
 * @property {number} version
 * @property {Change[] | null} changes
 * @property {string[]} [secrets]
 * @property {string[]} [warnings]
 * @property {{host: string}[]} [pending]
 */

const MAX_SHOWN = 10; // of the changes that somebody else made

/** @type {(change: Change) => HTMLElement} */
const changeLine = (change) => el("span", { class: "change" }, el("code", null, change.key), ": ", change.old || "not set", " → ", el("b", null, change.new || "not set"));

/** @type {(draft: Draft) => boolean} */
const isOutdated = (draft) => latest(draft).version > draft.base.version;

/** @param {string} key */
const isDeviceKey = (key) => /fencing\.(devices|levels|storage)/.test(key);

/**
 * @param {Draft} draft
 * @param {string} message of the API, which may begin with a key
 * @returns {string} The message as a sentence, with the field's label in place of that key.
 */
function withLabel(draft, message) {
  const fields = formFields(draft);
  const [key, ...rest] = message.split(": ");
  return explainCauses([fieldNamed(fields, key) ? { key, text: rest.join(": ") } : { text: message }], fields);
}

/**
 * @param {Draft} draft
 * @param {Error & {status?: number}} error
 * @returns {string} The cause, and what to do.
 */
function explain(draft, error) {
  const cause = explainCauses(causesOf(error), formFields(draft)) || withLabel(draft, error.message);
  if (error.status === 409 && isOutdated(draft)) {
    return `Somebody else saved version ${latest(draft).version} meanwhile. Check their changes below the form, then choose “Keep my edits”.`;
  }
  if (error.status === 400) return `${cause} Correct it and save again.`;
  if (error.status === 401) return `${cause} Log in and save again.`;
  if (error.status === 403 && may("admin")) return `${cause} Undo that edit.`;
  if (error.status === 403) return `${cause} Undo that edit, or use a token from “haven token create NAME --role admin”.`;
  if (error.status !== 409) return `${cause} If the version above the form does not change, save again.`;
  if (cause.includes("allowed_programs")) return `${cause} That file is on each host, and cannot be edited here. Then save again.`;
  if (Object.keys(requestOf(draft).set).some(isDeviceKey)) return `${cause} The saved device settings stay in use. If a test failed, check address, user and password, or skip the test.`;
  return cause;
}

/**
 * send posts a draft. If that fails, the draft keeps its edits and notes the reason.
 * @param {Draft} draft
 * @param {object} options
 * @returns {Promise<Result>}
 */
async function send(draft, options) {
  try {
    draft.refusal = "";
    return await act(CONFIG, { ...requestOf(draft), ...options });
  } catch (error) {
    await read(configPath(draft.host));
    const fields = formFields(draft);
    draft.refused = causesOf(error).flatMap((cause) => fieldNamed(fields, cause.key)?.name || []);
    draft.refusal = explain(draft, /** @type {Error} */ (error)) + " Your edits are kept.";
    throw new Error(draft.refusal, { cause: error });
  } finally {
    redraw();
  }
}

/**
 * review has the master check the draft, and shows what would change.
 * @param {Draft} draft
 */
async function review(draft) {
  const preview = await send(draft, { dry_run: true }).catch(() => null);
  if (!preview) {
    const invalid = /** @type {HTMLElement | null} */ (document.querySelector("#settings [aria-invalid]"));
    invalid?.closest("details")?.setAttribute("open", "");
    invalid?.focus();
    return;
  }
  const changes = preview.changes || [];
  const secretKeys = Object.entries(requestOf(draft).set).filter(([, ref]) => (preview.secrets || []).some((name) => ref === SECRET + name)).map(([key]) => key);
  if (changes.length + secretKeys.length === 0) {
    discard(draft);
    tell("Nothing to save: the settings have these values already.");
    redraw();
    return;
  }
  const tested = [...changes.map((change) => change.key), ...secretKeys].some(isDeviceKey);
  ask({
    title: "Save these changes?", submit: "Save",
    says: [
      `They apply to version ${draft.base.version}.${tested ? " Changed fence devices are tested first; no power command is sent." : ""}`,
      ...changes.filter((change) => !secretKeys.includes(change.key)).map(changeLine),
      ...secretKeys.map((key) => el("span", { class: "change" }, el("code", null, key), ": ", el("b", null, "a new secret"))),
      ...(preview.warnings || []).map((text) => el("span", { class: "warn" }, "Warning: ", withLabel(draft, text))),
    ],
    fields: [{ name: "reason", label: "Reason, for the history (optional)" }, ...(tested ? [{ name: "force", tick: true, label: "Skip the test of the fence devices" }] : [])],
    send: async (/** @type {Record<string, string>} */ answers) => {
      const result = await send(draft, { reason: answers.reason, force: answers.force === "yes" });
      await read(configPath(draft.host));
      discard(draft);
      redraw();
      const pending = (result.pending || []).map((h) => h.host);
      return `Saved as version ${result.version}.${pending.length > 0 ? ` Not yet applied on ${pending.join(", ")}.` : ""}`;
    },
  });
}

/**
 * @param {Draft} draft
 * @returns {HTMLElement} What others saved since the first edit.
 */
function newerVersion(draft) {
  const [old, now] = [draft.base.values, latest(draft).values];
  const keys = Object.keys({ ...old, ...now }).filter((key) => old[key] !== now[key]);
  return el("div", { class: "note warn", id: "settings-newer", "data-key": "newer" },
    el("p", null, `Version ${latest(draft).version} was saved while you were editing version ${draft.base.version}. `, keys.length > 0 ? "It differs in:" : "It differs at most in a secret."),
    keys.slice(0, MAX_SHOWN).map((key) => el("p", null, changeLine({ key, old: old[key], new: now[key] }))),
    keys.length > MAX_SHOWN && el("p", null, `and ${keys.length - MAX_SHOWN} more; see `, el("code", null, "haven config history")),
    el("button", { type: "button", "data-draft": "rebase" }, `Keep my edits on top of version ${latest(draft).version}`));
}

/**
 * @param {Draft} draft
 * @returns {HTMLElement} The end of a form. It stays in sight while there are edits.
 */
export function saveBar(draft) {
  const dirty = isDirty(draft);
  return el("div", { class: "save" + (dirty ? " dirty" : ""), "data-key": "save" },
    el("p", { role: "alert", id: "settings-error", class: "bad", "data-key": "error" }, draft.refusal && `Not saved: ${draft.refusal}`),
    dirty && isOutdated(draft) && newerVersion(draft),
    el("div", { class: "buttons", "data-key": "buttons" },
      el("button", { type: "submit", class: "first", id: "settings-save", disabled: !dirty }, "Review and save …"),
      el("button", { type: "button", "data-draft": "discard", disabled: !dirty }, "Discard edits")));
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.id !== "settings") return;
  event.preventDefault();
  review(draftAt(form));
});

document.addEventListener("click", (event) => {
  const pressed = /** @type {Element} */ (event.target).closest("[data-draft]");
  if (!pressed) return;
  if (pressed.getAttribute("data-draft") === "rebase") rebase(draftAt(pressed));
  else discard(draftAt(pressed));
  redraw();
  document.getElementById("settings-save")?.focus();
});
