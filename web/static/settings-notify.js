// The notification part of the settings form: recipients by mail, SNMP and webhook.

import { act } from "./api.js";
import { ask } from "./dialog.js";
import { el, section, word } from "./dom.js";
import { may } from "./session.js";
import { addEntry, entries, redraw, remove, typed } from "./settings-draft.js";
import { draftAt, idOf, mayEdit, setting } from "./settings-fields.js";
import { keysOf } from "./settings-keys.js";

/** @typedef {import("./settings-draft.js").Draft} Draft */

/** @type {Record<string, {title: string, labels: Record<string, string>}>} The labelled keys are always in sight. */
const KINDS = {
  "notify.email": {
    title: "mail recipient",
    labels: { name: "Name", to: "To, one per line", from: "From", server: "Mail server", tls: "Encryption", username: "User", password_file: "Password" },
  },
  "notify.snmp": {
    title: "SNMP manager",
    labels: {
      name: "Name", address: "Address", version: "Version", community_file: "Community (v2c)", username: "User (v3)",
      auth_password_file: "Authentication password (v3)", privacy_password_file: "Privacy password (v3)",
    },
  },
  "notify.webhook": { title: "webhook", labels: { name: "Name", format: "Format", url: "URL", url_file: "Or a secret URL", secret_file: "Signing key", proxy_file: "HTTP proxy" } },
};

/** @type {Record<string, string>} The descriptions of these keys name other keys. */
const HINTS = { url: "Where to post events. A chat's URL is a secret, so enter it in the next field instead." };

/**
 * @param {Draft} draft
 * @returns {HTMLElement}
 */
export function notifySection(draft) {
  const recipients = Object.keys(KINDS).flatMap((list) => entries(draft, list).map((index) => recipient(draft, list, `${list}.${index}`)));
  return section("Notifications",
    setting(draft, "notify.min_severity", { label: "Lowest severity" }),
    recipients.length > 0 ? recipients : el("p", { class: "dim", "data-key": "none" }, "There are no recipients: nobody is notified when a host fails."),
    mayEdit(draft, true) && el("div", { class: "buttons", "data-key": "add" },
      Object.entries(KINDS).map(([list, kind]) => el("button", { type: "button", "data-add-recipient": list }, `Add ${kind.title}`))));
}

/**
 * @param {Draft} draft
 * @param {string} list
 * @param {string} at The recipient's section.
 * @returns {HTMLElement}
 */
function recipient(draft, list, at) {
  const { title, labels } = KINDS[list];
  const saved = draft.base.values[at + ".name"];
  const name = typed(draft, at + ".name");
  return el("fieldset", { "data-key": at }, el("legend", null, name ? `${name} (${title})` : `New ${title}`),
    Object.entries(labels).map(([key, label]) => setting(draft, `${at}.${key}`, { label, hint: key.endsWith("_file") ? "" : HINTS[key] })),
    el("details", { "data-key": "more" }, el("summary", null, "More settings"),
      keysOf(at).filter((key) => !labels[key]).map((key) => setting(draft, `${at}.${key}`, { label: key }))),
    el("div", { class: "buttons", "data-key": "buttons" },
      saved && may("operator") && el("button", { type: "button", "data-key": "test", "data-test-recipient": saved }, "Send a test …"),
      mayEdit(draft, true) && el("button", { type: "button", class: "danger", "data-key": "remove", "data-remove-recipient": at }, `Remove ${title}`)));
}

/** @param {string} target */
function askForTest(target) {
  ask({
    title: `Send a test to ${target}?`, submit: "Send", says: ["The test uses the saved settings."],
    send: async () => {
      /** @type {{by: string, targets: {target: string, error?: string}[]}} */
      const answer = await act("/v1/notify/test", { target });
      return el("div", { role: "status" }, answer.targets.map((t) => el("p", null,
        t.error ? [word("failed", "bad"), ` ${answer.by} could not send to ${t.target}: ${t.error}`] : [word("sent", "good"), ` ${answer.by} sent the test to ${t.target}.`])));
    },
  });
}

document.addEventListener("click", (event) => {
  const pressed = /** @type {Element} */ (event.target).closest("button");
  if (!pressed) return;
  const { addRecipient, removeRecipient, testRecipient } = pressed.dataset;
  if (testRecipient) askForTest(testRecipient);
  if (removeRecipient) {
    remove(draftAt(pressed), removeRecipient);
    redraw();
  }
  if (addRecipient) {
    const at = addEntry(draftAt(pressed), addRecipient);
    redraw();
    document.getElementById(idOf(at + ".name"))?.focus();
  }
});
