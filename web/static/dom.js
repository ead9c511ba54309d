// Elements: how they are made, and how those on the page are brought up to date.
// Everything that comes from the API is put into the page as text, never as markup.

import { tone } from "./words.js";

// el makes an element. Children are elements, strings, numbers or nothing.
export function el(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, value);
  }
  for (const child of children.flat(Infinity)) {
    if (child === null || child === undefined || child === false || child === "") continue;
    element.append(child instanceof Node ? child : document.createTextNode(String(child)));
  }
  return element;
}

// word shows one of the API's words with the tone that it has.
export const word = (text, as) => el("span", { class: "word " + (as || tone(text)) }, text);

export const dim = (...children) => el("span", { class: "dim" }, children);

// name shows a short text, such as the name of a host where no link does, on one line.
export const name = (text) => el("span", { class: "name" }, text);

export const link = (to, ...children) => el("a", { href: "#/" + to }, children);

// facts lists names with their values; those without a value are left out.
export function facts(...pairs) {
  return el("dl", { class: "facts" }, pairs.filter(([, value]) => ![undefined, null, false, "", 0].includes(value))
    .map(([name, value]) => el("div", { "data-key": name }, el("dt", null, name), el("dd", null, value))));
}

export const section = (title, ...children) => part(title, title, ...children);

// part is a section whose title changes: the key is what stays.
export const part = (key, title, ...children) => el("section", { "aria-label": title, "data-key": "section " + key }, el("h3", null, title), children);

// show makes what is in an element look like the new children, and keeps every element
// that can stay: focus, selection, typed text and opened details survive.
export function show(target, ...children) {
  morphChildren(target, el("div", null, children));
}

function morphChildren(target, wanted) {
  // What is not wanted any more goes first: else what comes after it would be moved, and
  // an element that is moved loses the focus and what is selected in it.
  const stay = new Set([...wanted.children].map((child) => child.dataset.key));
  for (const child of [...target.children]) if (child.dataset.key && !stay.has(child.dataset.key)) child.remove();
  const keyed = new Map();
  for (const child of target.children) if (child.dataset.key) keyed.set(child.dataset.key, child);
  let at = target.firstChild;
  for (const want of [...wanted.childNodes]) {
    const key = want.dataset && want.dataset.key;
    let have = key ? keyed.get(key) : at;
    if (!key && have && have.dataset && have.dataset.key) have = null;
    if (!have || have.nodeName !== want.nodeName) {
      target.insertBefore(want, at);
      continue;
    }
    if (have === at) at = at.nextSibling;
    else target.insertBefore(have, at);
    morph(have, want);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

function morph(have, want) {
  if (have.nodeType === Node.TEXT_NODE) {
    if (have.data !== want.data) have.data = want.data;
    return;
  }
  // An element with data-quick has no form fields, so comparing it natively misses nothing.
  if (want.hasAttribute("data-quick") && have.isEqualNode(want)) return;
  const kept = have.nodeName === "DETAILS" ? "open" : "";
  for (const { name } of [...have.attributes]) if (name !== kept && !want.hasAttribute(name)) have.removeAttribute(name);
  for (const { name, value } of want.attributes) if (name !== kept && have.getAttribute(name) !== value) have.setAttribute(name, value);
  // Once something was typed into a field, its attribute is not what it shows.
  if (have.nodeName === "INPUT" && want.hasAttribute("value") && have.value !== want.value) have.value = want.value;
  if (have.nodeName !== "SELECT" || have !== document.activeElement) morphChildren(have, want);
}
