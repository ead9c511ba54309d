// One field of a settings form: its control, where its value comes from, and its reset button.

import { el } from "./dom.js";
import { may } from "./session.js";
import { draftOf, edit, redraw, savedKeys, typed } from "./settings-draft.js";
import { infoOf, isMultiline, keyPart, parentKey, SECRET, textOf } from "./settings-keys.js";

/** @typedef {import("./settings-draft.js").Draft} Draft */
/** @typedef {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} Control */

/**
 * @typedef {object} Field
 * @property {string} label
 * @property {string} [hint] Replaces the key's own description.
 * @property {Record<string, string>} [words] The text of each choice.
 * @property {boolean} [noDefault] The key's usual default does not apply.
 */

/** @type {(draft: Draft, admin?: boolean) => boolean} */
export const mayEdit = (draft, admin) => draft.base.source === "ledger" && may(admin ? "admin" : "operator");

/** @type {(key: string) => string} */
export const idOf = (key) => "set-" + encodeURIComponent(key);

/**
 * @param {Draft} draft
 * @param {string} key
 * @returns {{text: string, inherited: boolean}} What applies while the key is not set.
 */
function fallback(draft, key) {
  const parent = parentKey(key);
  const inherited = parent && typed(draft, parent);
  if (inherited) return { text: inherited, inherited: true };
  const listed = draft.base.effective.find((s) => s.key === key && s.origin === "default");
  return { text: textOf(key, { [key]: listed?.value ?? infoOf(parent || key).default ?? "" }), inherited: false };
}

/** @type {(draft: Draft, key: string) => string} The value that would apply after saving. */
export const effective = (draft, key) => typed(draft, key) || fallback(draft, key).text;

/** @type {(ref: string) => string} */
const secretState = (ref) => (ref.startsWith(SECRET) ? "stored, and never shown" : `read from ${ref}`);

/**
 * @param {Draft} draft
 * @param {string} key
 * @param {string} other What applies without the key, in words.
 * @returns {string}
 */
function origin(draft, key, other) {
  const own = typed(draft, key);
  const { secret } = infoOf(key);
  if (draft.secrets.has(key)) return "A new value will be stored.";
  if (!parentKey(key)) return secret ? (own ? `It is ${secretState(own)}.` : "Not set.") : "";
  if (!own) return other ? `${fallback(draft, key).inherited ? "Inherited from the cluster" : "Inherited default"}: ${other}` : "Not set.";
  return `Set for this host${secret ? ": " + secretState(own) : ""}.${other && !secret ? ` Overrides: ${other}` : ""}`;
}

/**
 * @param {Draft} draft
 * @param {string} key
 * @param {Field} field
 * @returns {HTMLElement}
 */
export function setting(draft, key, field) {
  const info = infoOf(key);
  const id = idOf(key);
  const editable = mayEdit(draft, info.admin);
  const { text, inherited } = fallback(draft, key);
  const usual = field.noDefault && !inherited ? "" : text;
  const other = usual && (info.secret ? secretState(usual) : field.words?.[usual] || usual.replaceAll("\n", " · "));
  const changed = draft.edits.has(key) || draft.secrets.has(key);
  const isSet = typed(draft, key) !== "" || draft.secrets.has(key);
  const reset = parentKey(key) && other ? "Reset to inherited" : info.secret && "Remove";
  const common = {
    id, "data-setting": key, "data-key": "control", "aria-describedby": `${id}-origin ${id}-hint`,
    "aria-invalid": draft.refusal && draft.refused?.includes(key) ? "true" : null,
  };
  return el("div", { class: "setting" + (changed ? " changed" : ""), "data-key": key },
    el("div", null, el("label", { for: id }, field.label), info.admin && !may("admin") && [" ", el("span", { class: "badge" }, "admin only")]),
    el("div", { class: "field" },
      control(key, field, common, editable, usual),
      el("div", { class: "origin", "data-key": "origin" },
        el("span", { id: id + "-origin", class: isSet ? null : "dim" }, changed && el("b", null, "Not saved. "), origin(draft, key, other)),
        editable && isSet && reset && el("button", { type: "button", "data-reset": key, "aria-label": `${reset}: ${field.label}` }, reset)),
      el("span", { class: "hint", id: id + "-hint", "data-key": "hint" }, field.hint ?? info.about)));
}

/**
 * @param {string} key
 * @param {Field} field
 * @param {object} common Attributes of every kind of control.
 * @param {boolean} editable
 * @param {string} usual What applies while the control is empty.
 * @returns {Control}
 */
function control(key, field, common, editable, usual) {
  const info = infoOf(key);
  if (info.allowed) {
    const words = (/** @type {string} */ word) => field.words?.[word] || word;
    return el("select", { ...common, disabled: !editable },
      el("option", { value: "" }, usual ? `${parentKey(key) ? "Inherited" : "Default"}: ${words(usual)}` : "Not set"),
      info.allowed.map((word) => el("option", { value: word }, words(word))));
  }
  const text = { ...common, readonly: !editable, spellcheck: "false", autocapitalize: "off", autocomplete: "off", placeholder: usual };
  if (info.secret) return el("input", { ...text, type: "password", autocomplete: "new-password", placeholder: editable ? "Type a new value" : null });
  return isMultiline(key) ? el("textarea", { ...text, rows: 3 }) : el("input", { ...text, type: "text" });
}

/**
 * fillControls puts the draft's values into the form that is on the page. They are properties and
 * never attributes, so a password is not part of the markup.
 * @param {Draft} draft
 */
export function fillControls(draft) {
  for (const input of /** @type {NodeListOf<Control>} */ (document.querySelectorAll("[data-setting]"))) {
    const key = input.dataset.setting || "";
    const text = input.type === "password" ? draft.secrets.get(key) || "" : typed(draft, key);
    if (input.value !== text) input.value = text;
  }
}

/**
 * @param {Draft} draft
 * @returns {import("./causes.js").Field[]} The fields of the form that is on the page, each with the title of its part.
 */
export function formFields(draft) {
  const saved = savedKeys(draft);
  return [.../** @type {NodeListOf<Control>} */ (document.querySelectorAll("[data-setting]"))].map((input) => {
    const key = input.dataset.setting || "";
    const byName = key.replace(/^(notify\.\w+)\.\d+/, (at, list) => `${list}.${keyPart(typed(draft, at + ".name"))}`);
    const part = input.closest("fieldset, section")?.querySelector("legend, h3")?.textContent;
    return { name: key, sends: [saved(key), byName], label: input.labels?.[0].textContent || key, part: part || "" };
  });
}

/** @type {(inner: Element) => Draft} The draft of the form that contains an element. */
export const draftAt = (inner) => draftOf(inner.closest("form")?.dataset.scope || "");

document.addEventListener("input", (event) => {
  const input = /** @type {Control} */ (event.target);
  const key = input.dataset.setting;
  if (!key) return;
  const draft = draftAt(input);
  if (input.type !== "password") edit(draft, key, input.value);
  else if (input.value) draft.secrets.set(key, input.value);
  else draft.secrets.delete(key);
  redraw();
});

document.addEventListener("click", (event) => {
  const pressed = /** @type {Element} */ (event.target).closest("[data-reset]");
  if (!pressed) return;
  const key = pressed.getAttribute("data-reset") || "";
  const draft = draftAt(pressed);
  draft.secrets.delete(key);
  edit(draft, key, "");
  document.getElementById(idOf(key))?.focus();
  redraw();
});
