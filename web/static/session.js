// Who looks at the page, and what that one may do. The API decides; the page only leaves
// out what would be refused.

import { act, failure, read, refresh, value } from "./api.js";
import { tell } from "./dialog.js";
import { el } from "./dom.js";

const WHO = "/v1/whoami";
const RANKS = ["viewer", "operator", "admin"];

// unknown says that the API knows nobody in who asks.
export const unknown = () => [WHO, "/v1/status"].some((path) => (failure(path) || {}).status === 401);

export const me = () => (unknown() ? undefined : value(WHO));

export const may = (role) => RANKS.indexOf((me() || {}).role) >= RANKS.indexOf(role);

/** @type {() => Error | undefined} why the agent could not say who is asking, unless it wants a login */
export const whoFailure = () => (unknown() ? undefined : failure(WHO));

export const learnWho = () => read(WHO);

// refused is why the last token was not taken. The page is drawn anew all the time, and the
// word must stay on it.
let refused = "";

// loginForm asks for a token. The browser gets a cookie for it, and keeps the token nowhere.
export function loginForm() {
  return el("form", { id: "login", "data-key": "login" },
    el("p", null, "Run ", el("code", null, "haven dashboard"), " as root on a host, and open the link that it prints."),
    el("p", { class: "dim" }, "Or log in with a token from ", el("code", null, "haven token create"), ". A client certificate works too."),
    el("label", { for: "token" }, "Token"),
    el("input", { id: "token", name: "token", type: "password", required: true, autocomplete: "current-password", spellcheck: "false" }),
    el("p", { role: "alert", id: "login-error", class: "bad" }, refused),
    el("button", { type: "submit", class: "first" }, "Log in"));
}

/** @param {{token?: string, link?: string}} credential */
async function login(credential) {
  await act("/v1/session", credential);
  refused = "";
  await Promise.all([learnWho(), read("/v1/status")]);
  refresh();
}

/** useLink logs in if the address is a link from "haven dashboard", and first takes its code out of the tab's history. */
export async function useLink() {
  const link = /^#login=(.*)/.exec(location.hash)?.[1];
  if (!link) return;
  history.replaceState(null, "", `${location.pathname}${location.search}#/`);
  await login({ link }).catch((error) => {
    refused = `Not logged in: ${error.message}`;
    return learnWho().then(() => me() && tell(`You are still logged in as ${me().name}, ${me().role}: ${error.message}`, "warn"));
  });
  dispatchEvent(new Event("redraw"));
}

document.addEventListener("submit", async (event) => {
  if (event.target.id !== "login") return;
  event.preventDefault();
  const field = document.getElementById("token");
  const said = document.getElementById("login-error");
  try {
    await login({ token: field.value.trim() });
    field.value = "";
  } catch (error) {
    refused = `Not logged in: ${error.message}`;
    said.textContent = refused;
    field.focus();
  }
});

export async function logout() {
  await act("/v1/session", undefined, "DELETE");
  location.reload();
}
