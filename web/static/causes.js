// Why a request was refused, in the words of the form that sent it. An error's own text is for the command line.

/**
 * @typedef {object} Cause
 * @property {string} text
 * @property {string} [key] the field or setting that it is about
 * @property {string} [advice]
 * @property {string[]} [fields] a change of any one of them gets past the cause
 * @property {string} [value] what to add to that field
 */

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string[]} [sends] its names in the request, if they differ from its own
 * @property {string} [part] the title of its part of the form
 * @property {boolean} [tick]
 * @property {string} [remedy] replaces the usual advice to change it
 */

/** @type {(error: unknown) => Cause[]} */
export const causesOf = (error) => /** @type {{problem?: {causes?: Cause[]}}} */ (error).problem?.causes || [];

/** @type {(key: string, text: string) => Error} An error that the page finds itself, in the form of the API's. */
export const invalid = (key, text) => Object.assign(new Error(`${key}: ${text}`), { status: 400, problem: { causes: [{ key, text }] } });

/** @type {(fields: Field[], name?: string) => Field | undefined} */
export const fieldNamed = (fields, name = "") => fields.find((field) => (field.sends || [field.name]).includes(name));

/** @type {(field: Field) => string} */
export const quoted = (field) => `“${field.label.replace(/ \(optional\)$/, "")}”`;

/** @type {(text: string) => string} */
const ended = (text) => (/[.?!]$/.test(text) ? text : text + ".");

/** @type {(text: string) => string} */
const sentence = (text) => ended(text.charAt(0).toUpperCase() + text.slice(1));

/**
 * @param {Cause} cause
 * @param {Field[]} fields
 * @returns {string} what is wrong. It may begin with a name, so its first letter is left as it is.
 */
function statement({ key, text, advice }, fields) {
  const field = fieldNamed(fields, key);
  const subject = field ? [field.part, quoted(field)].filter(Boolean).join(", ") : key && `The setting ${key}`;
  const continues = /^(is|has|must|may|needs|cannot) /.test(text);
  return (subject ? subject + (continues ? " " : ": ") : "") + ended(text) + (advice ? " " + sentence(advice) : "");
}

/**
 * @param {Cause} cause
 * @param {Field[]} fields
 * @returns {string} which of the fields get past the cause, or ""
 */
function remedy(cause, fields) {
  const ways = (cause.fields || []).flatMap((name) => {
    const field = fieldNamed(fields, name);
    if (!field) return [];
    if (field.remedy) return [field.remedy];
    if (cause.value) return [`add ${cause.value} to ${quoted(field)}`];
    if (field.tick) return [`select ${quoted(field)}`];
    return [`${cause.key ? "use" : "change"} ${quoted(field)}`];
  });
  return ways.length > 0 ? `${cause.advice ? "Or" : "To go on,"} ${[...new Set(ways)].join(", or ")}.` : "";
}

/**
 * @param {Cause[]} causes
 * @param {Field[]} fields those of the form
 * @returns {string} the causes, and then each remedy once
 */
export function explainCauses(causes, fields) {
  const remedies = new Set(causes.map((cause) => remedy(cause, fields)).filter(Boolean));
  return [...causes.map((cause) => statement(cause, fields)), ...remedies].join(" ");
}
