// Keys of the settings, and the conversion of their values to and from the text of a form field.

import { value } from "./api.js";
import { invalid } from "./causes.js";

/** @typedef {Record<string, string>} Values The keys that are set. */

/**
 * @typedef {object} Settings
 * @property {string} source ledger or file
 * @property {number} version
 * @property {boolean} [stale]
 * @property {Values} values
 * @property {{key: string, value: string, origin: string}[]} effective
 * @property {{host: string, problem?: string}[]} hosts
 */

/**
 * @typedef {object} KeyInfo
 * @property {string} key A * stands for a name or an index.
 * @property {string} type
 * @property {string} [about]
 * @property {string} [default]
 * @property {string[]} [allowed]
 * @property {boolean} [secret]
 * @property {boolean} [admin]
 */

export const CONFIG = "/v1/config";
export const KEYS = "/v1/config/keys";
export const SECRET = "secret:";

/** @type {(host: string) => string} The host is "" for the cluster. */
export const configPath = (host) => (host ? `${CONFIG}?host=${encodeURIComponent(host)}` : CONFIG);

/** @type {(name: string) => string} */
export const keyPart = (name) => (name.includes(".") ? `"${name}"` : name);

/** @type {(key: string) => string[]} */
export const splitKey = (key) => (key.match(/"[^"]*"|[^.]+/g) || []).map((part) => part.replaceAll('"', ""));

/** @type {(key: string, section: string) => boolean} */
export const within = (key, section) => key === section || key.startsWith(section + ".");

/** @type {(host: string) => string} The fencing section of a host, or of the cluster. */
export const fencingKey = (host) => (host ? `hosts.${keyPart(host)}.fencing` : "fencing");

/** @type {(keys: string[], section: string) => string[]} The names directly below a section. */
export const namesBelow = (keys, section) =>
  [...new Set(keys.filter((key) => key.startsWith(section + ".")).map((key) => splitKey(key.slice(section.length + 1))[0]))];

/** @type {(values: Values) => string[]} The hosts that can be fenced. */
export const hypervisors = (values) => namesBelow(Object.keys(values), "hosts").filter((host) => values[`hosts.${keyPart(host)}.role`] !== "witness");

/**
 * @param {string} key
 * @returns {string} The cluster's key that a host's key inherits from, or "".
 */
export function parentKey(key) {
  const rest = key.match(/^hosts\.(?:"[^"]*"|[^.]+)\.(fencing\..*)$/)?.[1] || "";
  return rest.replace(/^fencing\.limit\./, "fencing.limit.per_host.");
}

/** @type {(key: string) => string} */
const pattern = (key) => key.replace(/^(hosts|notify\.(?:email|snmp|webhook))\.(?:"[^"]*"|[^.]+)/, "$1.*").replace(/\.devices\.(?:"[^"]*"|[^.]+)/, ".devices.*");

/** @type {() => KeyInfo[]} */
const allKeys = () => value(KEYS) || [];

/**
 * @param {string} key
 * @returns {KeyInfo}
 */
export function infoOf(key) {
  const wanted = pattern(key);
  return allKeys().find((info) => info.key === wanted) || { key, type: "text", admin: true };
}

/**
 * @param {string} section
 * @returns {string[]} The keys that a section can have, relative to it.
 */
export function keysOf(section) {
  const prefix = pattern(section) + ".";
  return allKeys().filter((info) => info.key.startsWith(prefix)).map((info) => info.key.slice(prefix.length));
}

/** @type {(key: string) => boolean} Whether the field has one item per line. */
export const isMultiline = (key) => /^(list|section) of /.test(infoOf(key).type);

/**
 * @param {string} list A list in YAML's flow style, as the API writes it.
 * @returns {string[]}
 */
function items(list) {
  return (list.match(/"(?:[^"\\]|\\.)*"|[^\s,[\]][^,[\]]*/g) || []).map((item) => {
    try {
      return item.startsWith('"') ? JSON.parse(item) || '""' : item;
    } catch {
      return item.slice(1, -1); // It has an escape that JSON lacks.
    }
  });
}

/**
 * @param {string} key
 * @param {Values} values
 * @returns {string} The key's value as its field shows it; "" if it is not set.
 */
export function textOf(key, values) {
  const { type } = infoOf(key);
  if (type.startsWith("section of ")) {
    return namesBelow(Object.keys(values), key).map((name) => `${name}=${values[`${key}.${keyPart(name)}`]}`).join("\n");
  }
  const stored = values[key] || "";
  if (!type.startsWith("list of ") || stored === "[]") return stored;
  if (type.startsWith("list of lists")) return (stored.match(/\[[^[\]]*\]/g) || []).map((level) => items(level).join(", ")).join("\n");
  return items(stored).join("\n");
}

/**
 * @param {string} key
 * @param {string} text What was typed.
 * @returns {string} The value for the API.
 */
export function valueOf(key, text) {
  if (!isMultiline(key) || text.trim() === "[]") return text.trim();
  const { type } = infoOf(key);
  const lines = text.split("\n").map((line) => line.trim()).filter(Boolean);
  const unquoted = (/** @type {string} */ item) => (item === '""' ? "" : item);
  const split = (/** @type {string} */ line) => line.split(/[\s,]+/).filter(Boolean);
  if (type.startsWith("list of lists")) return JSON.stringify(lines.map(split));
  if (type.startsWith("list of ")) return JSON.stringify(type === "list of names" ? lines.flatMap(split) : lines.map(unquoted));
  return JSON.stringify(Object.fromEntries(lines.map((line, i) => {
    const at = line.indexOf("=");
    if (at < 1) throw invalid(key, `line ${i + 1} is not NAME=VALUE`);
    return [line.slice(0, at).trim(), unquoted(line.slice(at + 1).trim())];
  })));
}
