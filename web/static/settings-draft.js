// Unsaved edits of the settings. They are kept outside the page, which is redrawn all the time.

import { value } from "./api.js";
import { invalid } from "./causes.js";
import { configPath, infoOf, namesBelow, SECRET, splitKey, textOf, valueOf, within } from "./settings-keys.js";

/** @typedef {import("./settings-keys.js").Settings} Settings */

/**
 * @typedef {object} Draft
 * @property {string} host "" for the cluster
 * @property {Settings} base The version that the edits were made for.
 * @property {Map<string, string>} edits Typed text by key; "" unsets the key.
 * @property {Map<string, string>} secrets Typed secrets by key.
 * @property {Set<string>} added New devices and recipients.
 * @property {Set<string>} removed Sections to remove.
 * @property {string} refusal Why the last attempt to save failed.
 * @property {string[]} [refused] The keys that the refusal is about.
 */

const LISTS = ["notify.email", "notify.snmp", "notify.webhook"];
const FIRST_NEW = 1000; // New recipients are numbered from here until they are saved.
const MAX_SECRET_NAME = 195;

/** @type {Map<string, Draft>} */
const drafts = new Map();

/** @type {(draft: Draft) => boolean} */
export const isDirty = (draft) => draft.edits.size + draft.secrets.size + draft.added.size + draft.removed.size > 0;

/** @type {(draft: Draft) => Settings} */
export const latest = (draft) => value(configPath(draft.host)) || draft.base;

/**
 * draftOf returns the draft of a host or the cluster, whose settings must have been read. A draft
 * without edits follows the latest version.
 * @param {string} host
 * @returns {Draft}
 */
export function draftOf(host) {
  const draft = drafts.get(host) || { host, base: value(configPath(host)), edits: new Map(), secrets: new Map(), added: new Set(), removed: new Set(), refusal: "" };
  if (!isDirty(draft)) Object.assign(draft, { base: latest(draft), refusal: "" });
  drafts.set(host, draft);
  return draft;
}

/** @type {(draft: Draft) => boolean} */
export const discard = (draft) => drafts.delete(draft.host);

/** @type {(draft: Draft, key: string) => boolean} */
const isRemoved = (draft, key) => [...draft.removed].some((section) => within(key, section));

/** @type {(draft: Draft, key: string) => string} */
const unedited = (draft, key) => (isRemoved(draft, key) ? "" : textOf(key, draft.base.values));

/** @type {(draft: Draft, key: string) => string} The text of a key's field. */
export const typed = (draft, key) => draft.edits.get(key) ?? unedited(draft, key);

/**
 * @param {Draft} draft
 * @param {string} key
 * @param {string} text
 */
export function edit(draft, key, text) {
  if (text === unedited(draft, key)) draft.edits.delete(key);
  else draft.edits.set(key, text);
}

/**
 * @param {Draft} draft
 * @param {string} section
 * @returns {string[]} The devices or list entries of a section, as they would be after saving.
 */
export function entries(draft, section) {
  const kept = Object.keys(draft.base.values).filter((key) => !isRemoved(draft, key));
  return namesBelow([...kept, ...draft.added], section);
}

/**
 * @param {Draft} draft
 * @param {string} list
 * @returns {string} The section of the new entry.
 */
export function addEntry(draft, list) {
  const section = `${list}.${Math.max(FIRST_NEW - 1, ...entries(draft, list).map(Number)) + 1}`;
  draft.added.add(section);
  return section;
}

/**
 * @param {Draft} draft
 * @param {string} section
 */
export function remove(draft, section) {
  for (const map of [draft.edits, draft.secrets]) for (const key of [...map.keys()]) if (within(key, section)) map.delete(key);
  draft.added.delete(section);
  if (Object.keys(draft.base.values).some((key) => within(key, section))) draft.removed.add(section);
}

/**
 * rebase moves the edits to the latest version. Recipients are matched by name, because their
 * numbers change. One that was edited here and removed there is added again.
 * @param {Draft} draft
 */
export function rebase(draft) {
  const old = draft.base.values;
  const next = latest(draft);
  /** @type {[string, string][]} */
  const moves = [];
  const removed = new Set([...draft.removed].filter((section) => !LISTS.some((list) => within(section, list))));
  for (const list of LISTS) {
    for (const from of namesBelow(Object.keys(old), list).map((i) => `${list}.${i}`)) {
      const now = namesBelow(Object.keys(next.values), list).map((i) => `${list}.${i}`).find((to) => next.values[to + ".name"] === old[from + ".name"]);
      if (now) {
        moves.push([from, now]);
        if (draft.removed.has(from)) removed.add(now);
      } else if ([...draft.edits.keys(), ...draft.secrets.keys()].some((key) => within(key, from))) {
        for (const key of Object.keys(old)) if (within(key, from)) draft.edits.set(key, typed(draft, key));
        moves.push([from, addEntry(draft, list)]);
      }
    }
  }
  const moved = (/** @type {Map<string, string>} */ map) => new Map([...map].map(([key, text]) => [renamed(key, moves), text]));
  Object.assign(draft, { base: next, edits: moved(draft.edits), secrets: moved(draft.secrets), removed, refusal: "" });
}

/**
 * @param {string} key
 * @param {[string, string][]} moves Pairs of an old and a new section.
 * @returns {string}
 */
function renamed(key, moves) {
  const move = moves.find(([from]) => within(key, from));
  return move ? move[1] + key.slice(move[0].length) : key;
}

/**
 * @param {Draft} draft
 * @returns {(key: string) => string} Maps a key of the draft to the key that it is saved as.
 */
export function savedKeys(draft) {
  const moves = LISTS.flatMap((list) => entries(draft, list).sort((a, b) => Number(a) - Number(b))
    .map((index, place) => /** @type {[string, string]} */ ([`${list}.${index}`, `${list}.${place}`])));
  return (key) => renamed(key, moves);
}

/**
 * secretName returns a name under which a new secret changes no other key, as the CLI does.
 * @param {Draft} draft
 * @param {string} key
 * @param {string} savedKey
 * @param {string[]} taken Names given out already in this request.
 * @returns {string}
 */
function secretName(draft, key, savedKey, taken) {
  const refs = Object.values(draft.base.values);
  const own = draft.base.values[key] || "";
  if (own.startsWith(SECRET) && refs.filter((ref) => ref === own).length === 1) return own.slice(SECRET.length);
  const stem = splitKey(savedKey).join(".").replace(/_file$/, "").replace(/[^a-z0-9._]/g, "-").slice(0, MAX_SECRET_NAME);
  let name = stem;
  for (let i = 2; refs.includes(SECRET + name) || taken.includes(name); i++) name = `${stem}-${i}`;
  return name;
}

/**
 * @param {Draft} draft
 * @returns {{base: number, set: Record<string, string>, unset: string[], secrets: Record<string, string>}}
 */
export function requestOf(draft) {
  const saved = savedKeys(draft);
  /** @type {ReturnType<typeof requestOf>} */
  const request = { base: draft.base.version, set: {}, unset: [...draft.removed], secrets: {} };
  // The API unsets first, by the old numbers of list entries, and then sets by the new ones.
  for (const [key, text] of draft.edits) {
    if (text.trim() !== "") request.set[saved(key)] = valueOf(key, text);
    else if (textOf(key, draft.base.values) !== "") request.unset.push(key);
  }
  for (const section of draft.added) {
    const name = section + ".name";
    if (infoOf(name).type === "name" && !request.set[saved(name)]) throw invalid(saved(name), "the new recipient needs a name");
  }
  for (const [key, secret] of draft.secrets) {
    const name = secretName(draft, key, saved(key), Object.keys(request.secrets));
    request.set[saved(key)] = SECRET + name;
    request.secrets[name] = secret;
  }
  return request;
}

/** @type {() => boolean} Draws the page again, without reading anything. */
export const redraw = () => dispatchEvent(new Event("redraw"));

addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some(isDirty)) event.preventDefault();
});
