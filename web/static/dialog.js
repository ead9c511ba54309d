// Dialogs in which an act is confirmed. Each says what will follow before it is sent.

import { refresh } from "./api.js";
import { causesOf, explainCauses, fieldNamed, quoted } from "./causes.js";
import { el, show } from "./dom.js";

// ask opens the dialog for an act:
//   title, says (what follows, each a line), fields, more (fields that are folded away), submit (the button), danger,
//   typed (a name that must be typed), send (sends the values), done (what is said then).
// When send returns an element, that is shown instead. When it returns {askNext}, that dialog follows.
// A field with "sends" has those names in the request. One with "hidden" appears only when it gets past a refusal.
export function ask(what) {
  const dialog = document.getElementById("ask");
  if (dialog.open) return; // It was asked for twice; what is typed in it stays.
  const form = el("form", { method: "dialog", class: what.danger ? "danger" : null },
    el("h2", { id: "ask-title" }, what.title),
    el("div", { id: "ask-says" }, what.says.filter(Boolean).map((text) => el("p", null, text))),
    (what.fields || []).map(fieldOf),
    what.more && el("details", { open: what.more.some((field) => field.value) }, el("summary", null, "More options"), what.more.map(fieldOf)),
    what.typed && fieldOf({ name: "typed", label: `Type ${what.typed} to confirm`, required: true, code: true }),
    el("p", { role: "alert", id: "ask-error", class: "bad" }),
    el("div", { class: "buttons" },
      el("button", { type: "submit", class: what.danger ? "first danger" : "first" }, what.submit),
      el("button", { type: "button", "data-close": true }, "Cancel")));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    submit(dialog, form, what);
  });
  form.addEventListener("input", (event) => hideOffers(form, what, event.target));
  dialog.replaceChildren(form);
  dialog.showModal();
}

/** @type {(what: object) => import("./causes.js").Field[]} */
const fieldsOf = (what) => [...(what.fields || []), ...(what.more || [])];

/**
 * hideOffers takes back the offer to force a request that has been edited since.
 * @param {HTMLFormElement} form
 * @param {object} what
 * @param {HTMLInputElement} edited
 */
function hideOffers(form, what, edited) {
  for (const { name } of fieldsOf(what).filter((field) => field.hidden && ![field.name, "reason"].includes(edited.name))) {
    form.elements[name].checked = false;
    form.elements[name].parentElement.hidden = true;
  }
}

/**
 * pointAt marks the fields that a refusal is about, and brings those into sight that get past it.
 * @param {HTMLFormElement} form
 * @param {object} what
 * @param {import("./causes.js").Cause[]} causes
 */
function pointAt(form, what, causes) {
  for (const field of fieldsOf(what)) {
    const input = form.elements[field.name];
    const isField = (name) => Boolean(fieldNamed([field], name));
    input.ariaInvalid = causes.some((cause) => isField(cause.key)) ? "true" : null;
    if (!causes.some((cause) => cause.fields?.some(isField))) continue;
    input.parentElement.hidden = false;
    input.closest("details")?.setAttribute("open", "");
  }
}

async function submit(dialog, form, what) {
  const said = form.querySelector("#ask-error");
  const button = form.querySelector("button[type=submit]");
  const values = Object.fromEntries(new FormData(form));
  if (what.typed && values.typed.trim() !== what.typed) {
    said.textContent = `That is not ${what.typed}. Nothing was done.`;
    form.elements.typed.focus();
    return;
  }
  const blank = fieldsOf(what).find((field) => (field.required || field.name === "reason") && /^\s+$/.test(values[field.name] || ""));
  if (blank) {
    said.textContent = `${quoted(blank)} has only spaces. Nothing was done.`;
    form.elements[blank.name].focus();
    return;
  }
  said.textContent = "";
  button.disabled = true;
  button.setAttribute("aria-busy", "true");
  try {
    const answer = await what.send(values);
    refresh();
    const shown = form.isConnected; // Who closed the dialog meanwhile is told beside it.
    if (answer && answer.askNext) {
      if (!shown) throw new Error("The dialog was closed before its next question.");
      dialog.close();
      ask(answer.askNext);
      return;
    }
    if (answer instanceof Node && shown) {
      dialog.replaceChildren(el("div", null, el("h2", { id: "ask-title" }, what.title), answer,
        el("div", { class: "buttons" }, el("button", { type: "button", "data-close": true, autofocus: true }, "Close"))));
      dialog.querySelector("[data-close]").focus();
      return;
    }
    if (shown) dialog.close();
    const result = answer instanceof Node || typeof answer === "string" ? answer : what.done;
    if (result) tell(result);
  } catch (error) {
    const causes = causesOf(error);
    const why = causes.length > 0 ? explainCauses(causes, fieldsOf(what)) : error.message;
    if (!form.isConnected) {
      tell(`${what.title} Not done: ${why}`, "bad");
      return;
    }
    said.textContent = `Not done: ${why}`;
    pointAt(form, what, causes);
    button.disabled = false;
    button.removeAttribute("aria-busy");
    button.focus();
  }
}

// A closed dialog keeps nothing of what was asked in it.
document.getElementById("ask").addEventListener("close", (event) => {
  if (!event.target.open) event.target.replaceChildren();
});

document.addEventListener("click", (event) => {
  if (event.target.closest("[data-close]")) event.target.closest("dialog").close();
});

// fieldOf makes a field with its label: text, a choice among options, or a box to tick.
function fieldOf(field) {
  const id = "ask-" + field.name;
  const hint = field.hint && el("span", { class: "hint", id: id + "-hint" }, field.hint);
  const common = { id, name: field.name, required: field.required, "aria-describedby": field.hint ? id + "-hint" : null };
  if (field.options) {
    return el("p", { class: "field" }, el("label", { for: id }, field.label),
      el("select", common, field.options.map(([value, text]) => el("option", { value, selected: value === (field.value || "") }, text))), hint);
  }
  if (field.tick) {
    return el("p", { class: "field tick", hidden: field.hidden }, el("input", { ...common, type: "checkbox", value: "yes", checked: field.value === "yes" }), el("label", { for: id }, field.label), hint);
  }
  return el("p", { class: "field" }, el("label", { for: id }, field.label),
    el("input", { ...common, type: field.number ? "number" : field.secret ? "password" : "text", min: field.min, max: field.max, value: field.value, maxlength: 1000, autocomplete: field.secret ? "new-password" : "off", spellcheck: "false", class: field.code ? "mono" : null }), hint);
}

let said = 0;

// tell says what was done, or not, for some seconds.
export function tell(text, tone = "good") {
  const notice = document.getElementById("told");
  notice.replaceChildren(el("div", { class: "note " + tone }, text));
  clearTimeout(said);
  said = setTimeout(() => show(notice), 12000);
}
