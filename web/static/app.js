// The page: which view is shown, what it needs from the API, and how fresh that is.

import { failure, follow, listen, live, read, refresh, value } from "./api.js";
import { firstProblem, nextStep, plannedWork } from "./banner.js";
import { about, capacity, fencing, raft } from "./cluster.js";
import { ageNote, isOutdated, isSilent, loginAdvice, otherHosts, silentHeadline } from "./contact.js";
import { isDemo, demoNeeds, room } from "./demo.js";
import { el, show } from "./dom.js";
import { audit } from "./audit.js";
import { downtime } from "./downtime.js";
import { drills } from "./drills.js";
import { hosts } from "./hosts.js";
import { incidents } from "./incidents.js";
import { overview } from "./overview.js";
import { readiness } from "./readiness.js";
import { rebalance } from "./rebalance.js";
import { roll } from "./roll.js";
import { rules } from "./rules.js";
import { learnWho, loginForm, me, unknown, useLink, whoFailure } from "./session.js";
import { settings } from "./settings.js";
import { stores } from "./stores.js";
import { vms } from "./vms.js";
import { button } from "./actions.js";

// How often everything is asked again: events tell most of it sooner.
const CALM_MS = 5000;
const TROUBLE_MS = 1000;  // what leads to a verdict is no event yet
const ALONE_MS = 2000;    // without a stream of events
const HIDDEN_MS = 20000;
const MS_PER_VM = 0.75;   // the answers of a large cluster are large, so it is polled less often

const VIEWS = { "": overview, hosts, vms, rules, incidents, downtime, readiness, drills, capacity, stores, fencing, raft, audit, settings, roll, rebalance };
const STATUS = "/v1/status";

/** @type {(text: string) => string} A mistyped address must not stop the page. */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// here is what the address asks for: #/VIEW/THING?QUERY.
function here() {
  const [path, search] = location.hash.replace(/^#\/?/, "").split("?");
  const [name, ...rest] = path.split("/");
  return { name: VIEWS[name] ? name : "", thing: decoded(rest.join("/")), query: new URLSearchParams(search) };
}

function wanted() {
  if (!me() || document.hidden) return [STATUS]; // A hidden tab shows only its title.
  const { name, thing, query } = here();
  return [...new Set([STATUS, ...demoNeeds(), ...VIEWS[name].needs(thing, query)])];
}

/** @returns {{every: number, rest: number}} the period of polling, and the shortest break between two rounds, in ms */
function pace() {
  const s = value(STATUS);
  const rest = Math.min(CALM_MS, (s?.vms || 0) * MS_PER_VM);
  if (document.hidden) return { every: HIDDEN_MS, rest };
  return { every: isDemo || !s || !s.healthy ? TROUBLE_MS : live.state === "live" ? CALM_MS : ALONE_MS, rest };
}

// ---- showing ----

const $ = (id) => document.getElementById(id);

// since is when the present view was opened: what it needs may be old for a moment.
let since = Date.now();

// titleOf names what is shown: a VM by its name, which its address does not have.
function titleOf(name, thing) {
  if (unknown()) return "Log in";
  if (name === "incidents" && thing) return incidents.nameOf(thing);
  if (name !== "vms" || !thing) return thing || VIEWS[name].title;
  const vm = value("/v1/vms/" + encodeURIComponent(thing)) || (value("/v1/vms") || []).find((one) => one.vm === thing);
  return vm ? vm.name : thing;
}

function render() {
  renderHead();
  const { name, thing, query } = here();
  for (const item of document.querySelectorAll("#views a")) {
    if (item.hash.replace(/^#\/?/, "") === name) item.setAttribute("aria-current", "page");
    else item.removeAttribute("aria-current");
  }
  const title = titleOf(name, thing);
  const had = $("view").contains(document.activeElement);
  show($("view"), el("h2", { id: "title", tabindex: "-1", "data-key": "title" }, title), unknown() ? loginForm() : me() ? VIEWS[name].render(thing, query) : room(query));
  // Who was at something that is gone goes on from the title, not from the top of the page.
  if (had && !$("view").contains(document.activeElement)) $("title").focus({ preventScroll: true });
}

// drawnSilent is whether the agent was silent when the page was last drawn.
let drawnSilent = false;

function renderHead() {
  const who = me();
  const s = who && value(STATUS);
  const { name, thing } = here();
  drawnSilent = who ? isSilent() : Boolean(whoFailure());
  document.title = (drawnSilent || (s && !s.healthy) ? "! " : "") + titleOf(name, thing) + " · Haven" + (s ? " " + s.cluster : "");
  document.body.classList.toggle("stranger", unknown());
  document.body.classList.toggle("outdated", Boolean(who) && isOutdated());
  document.body.classList.toggle("lost", drawnSilent);
  show($("who"), who && [el("span", null, `${who.name}, ${who.role}`), who.via === "session" && [" ", button("logout")]]);
  show($("about"), s && about(s, drawnSilent));
  show($("planned"), s && !isOutdated() && plannedWork(s, name));
  if (unknown()) headline("", "Log in to see the state of the cluster.");
  else if (drawnSilent) headline("bad", silentHeadline(s, who ? failure(STATUS) : whoFailure()), whoFailure()?.status === 503 && !isDemo ? loginAdvice() : otherHosts(s, location.hash));
  else if (s) statusHeadline(s);
  renderAge();
}

/** @param {import("./banner.js").Status} s */
function statusHeadline(s) {
  const problem = firstProblem(s);
  const tone = s.healthy ? "good" : (!s.stale && s.vms_up < s.vms) || problem?.severity === "critical" ? "bad" : "warn";
  headline(tone, [problem && !s.sentence.includes(problem.title) && [el("b", null, problem.title + "."), " "], s.sentence], nextStep(s));
}

/** @type {(tone: string, sentence: unknown, next?: unknown) => void} */
function headline(tone, sentence, next) {
  $("health").className = tone;
  show($("sentence"), tone ? el("span", { class: "word " + tone }, sentence) : sentence);
  show($("next"), next);
}

// renderAge says how fresh the page is.
function renderAge() {
  const note = Boolean(me()) && ageNote(wanted(), since);
  const [text, tone] = note ? ["Not live", "warn"] : { live: ["Live", "good"], none: ["Polling", "none"] }[live.state] || ["Connecting", "none"];
  show($("live"), el("span", { class: "word " + tone }, text));
  show($("lost"), note);
}

// renderContact draws what changes without an answer.
function renderContact() {
  if (me() && isSilent() !== drawnSilent) render();
  else renderAge();
}

// ---- moving about ----

let place = "";

// placeNow is what is read from its beginning when it is another one.
function placeNow() {
  const { name, thing, query } = here();
  return [name, thing, query.get("page") || ""].join("/");
}

function moved() {
  useLink(); // A link that is pasted into an open page does not load it again.
  since = Date.now();
  if (place !== placeNow()) {
    place = placeNow();
    $("view").replaceChildren();
    render();
    $("title").focus({ preventScroll: true });
    scrollTo(0, 0);
  } else render();
  refresh();
}

addEventListener("hashchange", moved);
addEventListener("redraw", render);
$("skip").addEventListener("click", (event) => {
  event.preventDefault(); // The address says which view is shown.
  $("title").focus();
});
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  since = Date.now();
  refresh();
});

// What is typed into a filter stands in the address, so that it can be sent to others.
document.addEventListener("input", (event) => {
  if (event.target.id !== "filter") return;
  const { name, query } = here();
  query.delete("page");
  if (event.target.value) query.set("q", event.target.value);
  else query.delete("q");
  history.replaceState(null, "", `${location.pathname}${location.search}#/${name}${String(query) ? "?" + query : ""}`);
  place = placeNow();
  render();
});

async function begin() {
  await useLink();
  place = placeNow();
  while (!me()) {
    await Promise.all(demoNeeds().map(read)); // The demo's hosts may all be off.
    if (!unknown()) await learnWho(); // else the login does
    render();
    if (!me()) await new Promise((resolve) => setTimeout(resolve, unknown() ? 200 : ALONE_MS));
  }
  setInterval(renderContact, 1000); // While the agent hangs, nothing else draws the page.
  listen(renderContact);
  follow(wanted, pace, render);
}

begin();
