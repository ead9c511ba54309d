// The page: which view is shown, what it needs from the API, and how fresh that is.

import { failure, follow, knownAt, listen, live, refresh, value } from "./api.js";
import { firstProblem, nextStep, plannedWork } from "./banner.js";
import { about, capacity, fencing, raft } from "./cluster.js";
import { isDemo, demoNeeds } from "./demo.js";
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
import { learnWho, loginForm, me, unknown, useLink } from "./session.js";
import { settings } from "./settings.js";
import { stores } from "./stores.js";
import { vms } from "./vms.js";
import { clock, seconds } from "./words.js";
import { button } from "./actions.js";

// How often everything is asked again: events tell most of it sooner.
const CALM_MS = 5000;
const TROUBLE_MS = 1000;  // what leads to a verdict is no event yet
const ALONE_MS = 2000;    // without a stream of events
const HIDDEN_MS = 20000;
const MS_PER_VM = 0.75;   // the answers of a large cluster are large, so it is polled less often
const OLD_MS = 12000;     // what is older is said to be old

const VIEWS = { "": overview, hosts, vms, incidents, downtime, readiness, drills, capacity, stores, fencing, raft, audit, settings, roll, rebalance };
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
  if (!me()) return [STATUS];
  const { name, thing, query } = here();
  return [...new Set([STATUS, ...demoNeeds(), ...VIEWS[name].needs(thing, query)])];
}

function every() {
  if (document.hidden) return HIDDEN_MS;
  const s = value(STATUS);
  const period = isDemo || !s || !s.healthy ? TROUBLE_MS : live.state === "live" ? CALM_MS : ALONE_MS;
  return Math.max(period, Math.min(CALM_MS, (s?.vms || 0) * MS_PER_VM));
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
  const s = me() && value(STATUS);
  renderHead(s);
  renderLink();
  const { name, thing, query } = here();
  for (const item of document.querySelectorAll("#views a")) {
    if (item.hash.replace(/^#\/?/, "") === name) item.setAttribute("aria-current", "page");
    else item.removeAttribute("aria-current");
  }
  const title = titleOf(name, thing);
  document.title = (s && !s.healthy ? "! " : "") + title + " · Haven" + (s ? " " + s.cluster : "");
  const had = $("view").contains(document.activeElement);
  show($("view"), el("h2", { id: "title", tabindex: "-1", "data-key": "title" }, title), unknown() ? loginForm() : me() && VIEWS[name].render(thing, query));
  // Who was at something that is gone goes on from the title, not from the top of the page.
  if (had && !$("view").contains(document.activeElement)) $("title").focus({ preventScroll: true });
}

function renderHead(s) {
  const who = me();
  document.body.classList.toggle("stranger", unknown());
  show($("who"), who && [el("span", null, `${who.name}, ${who.role}`), who.via === "session" && [" ", button("logout")]]);
  if (unknown()) {
    show($("sentence"), "Log in to see the state of the cluster.");
    show($("about"));
    show($("next"));
    show($("planned"));
    $("health").className = "";
  }
  if (!s) return;
  const problem = firstProblem(s);
  const tone = s.healthy ? "good" : (!s.stale && s.vms_up < s.vms) || problem?.severity === "critical" ? "bad" : "warn";
  $("health").className = tone;
  show($("sentence"), el("span", { class: "word " + tone }, problem && !s.sentence.includes(problem.title) && [el("b", null, problem.title + "."), " "], s.sentence));
  show($("next"), nextStep(s));
  show($("planned"), plannedWork(s, here().name));
  show($("about"), about(s));
}

// renderLink says how fresh the page is. What changes each second is no part of what is
// read aloud.
function renderLink() {
  const known = knownAt(wanted());
  const old = known > 0 && Date.now() - Math.max(known, since) > OLD_MS && !document.hidden;
  const lost = Boolean(me()) && (live.state === "lost" || old || Boolean(failure(STATUS)));
  document.body.classList.toggle("lost", lost && Date.now() - known > OLD_MS / 3);
  show($("live"), el("span", { class: "word " + (lost ? "warn" : live.state === "live" ? "good" : "none") }, lost ? "Not live" : live.state === "live" ? "Live" : live.state === "none" ? "Polling" : "Connecting"));
  show($("lost"), lost && me() && el("p", { class: "note bad" },
    el("span", { role: "alert", "data-key": "said" }, live.state === "lost" ? `Live updates stopped at ${clock(live.since)}. Reconnecting.` : "The agent does not answer. Reconnecting."), " ",
    el("b", { "data-key": "age" }, known ? `What you see is ${seconds(Date.now() - known)} old.` : "Nothing is known yet."),
    failure(STATUS) && el("span", { "data-key": "why" }, " ", failure(STATUS).message)));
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
    if (!unknown()) await learnWho(); // else the login does
    render();
    if (!me()) await new Promise((resolve) => setTimeout(resolve, unknown() ? 200 : ALONE_MS));
  }
  setInterval(renderLink, 1000); // The age of the page goes on while nothing answers.
  listen(renderLink);
  follow(wanted, every, render);
}

begin();
