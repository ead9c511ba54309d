// The API: what was read, what is being followed, and acts.

const ANSWER_MS = 8000;   // an answer to a question that takes longer is none
const ACT_MS = 25000;     // power commands take their time
const QUIET_MS = 25000;   // the stream says something every 15 s, if only that it lives
const GATHER_MS = 60;     // events come in flocks
const MAX_REST_MS = 5000; // the longest break after slow answers
const BUSY_MS = 2000;     // the first break after an agent has said that it is busy
const MAX_BUSY_MS = 8000;
const KEPT_EVENTS = 50;   // also how many past ones a new page asks for

// answers has what was answered to each path: value, tag, at, error.
const answers = new Map();

// asked has, for each path whose answer is awaited, since when.
const asked = new Map();

// live is how the stream of events stands: connecting, live, lost or none, since when.
export const live = { state: "connecting", since: Date.now(), events: [] };

export const value = (path) => (answers.get(path) || {}).value;
export const failure = (path) => (answers.get(path) || {}).error;

/** @type {(path: string) => number} for how many ms its answer has been awaited */
export const waited = (path) => (asked.has(path) ? Date.now() - asked.get(path) : 0);

// knownAt is when the older of these paths was answered last; 0 when one never was.
export const knownAt = (paths) => Math.min(...paths.map((path) => (answers.get(path) || {}).at || 0));

async function send(path, options, limit) {
  const response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(limit), ...options }).catch((error) => {
    throw new Error(error.name === "TimeoutError" ? `The agent did not answer within ${limit / 1000} s.` : "The agent cannot be reached.");
  });
  if (response.status === 304) return { response };
  const type = response.headers.get("Content-Type") || "";
  const body = type.includes("json") ? await response.json() : null;
  if (response.ok) return { response, body };
  const error = new Error((body && (body.detail?.replace(/: unavailable$/, ".") || body.title)) || `${response.status} ${response.statusText}`);
  error.status = response.status;
  error.problem = body;
  error.busy = response.headers.has("Retry-After");
  throw error;
}

// read asks for a path again. What has not changed is not sent again.
export async function read(path) {
  const known = answers.get(path) || {};
  asked.set(path, Date.now());
  try {
    const { response, body } = await send(path, { headers: known.tag ? { "If-None-Match": known.tag } : {} }, ANSWER_MS);
    if (response.status !== 304) answers.set(path, { value: body, tag: response.headers.get("ETag"), at: Date.now() });
    else answers.set(path, { ...known, at: Date.now(), error: undefined });
  } catch (error) {
    if (error.status === 404) answers.set(path, { error, at: Date.now() }); // it is gone, and so is what was known of it
    // Who was unknown is so until the API says otherwise, and not until it does not answer.
    else if (error.status || (known.error || {}).status !== 401) answers.set(path, { ...known, error });
  }
  asked.delete(path);
}

// act sends an operator's word.
export async function act(path, body, method = "POST") {
  const options = { method, headers: { "Content-Type": "application/json" }, body: body === undefined ? undefined : JSON.stringify(body) };
  return (await send(path, options, ACT_MS)).body;
}

// ---- following ----

let wake = () => {};
let touched = null; // what events touched since the last round; null: ask for everything

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

const pause = (ms) => new Promise((resolve) => {
  const timer = setTimeout(resolve, ms);
  wake = () => { clearTimeout(timer); resolve(); };
});

// refresh has everything read again now.
export function refresh() {
  touched = null;
  wake();
}

/**
 * @param {number} took how long the latest round of reads took, in ms
 * @param {number} refusals how many rounds in a row the agent was too busy for
 * @returns {number} the break that the agent gets before the next round, in ms
 */
function restAfter(took, refusals) {
  if (refusals === 0) return Math.min(took, MAX_REST_MS);
  const spread = 0.5 + Math.random() / 2; // Pages that were refused together must not return together.
  return Math.min(BUSY_MS * 2 ** (refusals - 1), MAX_BUSY_MS) * spread;
}

/**
 * Reads the wanted paths in rounds, which never overlap: what an event touches soon, and everything every so often.
 * Only refresh cuts short the break after a round.
 * @param {() => string[]} wanted
 * @param {() => {every: number, rest: number}} pace the period of reading everything, and the shortest break, in ms
 * @param {() => void} changed is called after each round
 */
export async function follow(wanted, pace, changed) {
  let whole = 0; // when everything was read last
  let refusals = 0;
  for (;;) {
    const only = touched;
    const began = Date.now();
    touched = new Set();
    const paths = wanted();
    await Promise.all(paths.filter((path) => !only || [...only].some((part) => path.startsWith(part))).map(read));
    // What was read may lead to more, such as the time line of a new incident. An earlier answer to that may be old.
    await Promise.all(wanted().filter((path) => !answers.has(path) || !paths.includes(path)).map(read));
    if (!only) whole = began;
    changed();
    refusals = wanted().some((path) => failure(path)?.busy) ? refusals + 1 : 0;
    const rested = Date.now() + Math.max(pace().rest, restAfter(Date.now() - began, refusals));
    const due = () => (touched.size > 0 ? rested : Math.max(rested, whole + pace().every));
    while (touched && Date.now() < due()) await pause(due() - Date.now());
    if (touched?.size > 0) await sleep(GATHER_MS);
    if (touched?.size === 0 || Date.now() - whole >= pace().every) touched = null;
  }
}

function take(event) {
  if (event.kind === "gap") {
    refresh();
    return;
  }
  if (touched && !document.hidden) { // A tab reads everything when it is shown again.
    touched.add("/v1/status").add("/v1/roll").add("/v1/rebalance");
    for (const part of ["host", "vm", "incident"]) if (event[part]) touched.add(`/v1/${part}s`);
    if (!event.host && !event.vm && !event.incident) touched.add("/v1/");
    if (event.incident || event.host) touched.add("/v1/vms").add("/v1/hosts").add("/v1/incidents");
  }
  live.events.unshift(event);
  live.events.length = Math.min(live.events.length, KEPT_EVENTS);
  wake();
}

function become(state) {
  if (live.state === state) return;
  live.state = state;
  live.since = Date.now();
}

// listen keeps the stream of events open, and goes on after the last one that it saw.
export async function listen(changed) {
  let last = "";
  for (let wait = 500; ; wait = Math.min(wait * 2, 8000)) {
    const stop = new AbortController();
    let quiet = setTimeout(() => stop.abort(), QUIET_MS);
    try {
      const response = await fetch("/v1/events?latest=" + KEPT_EVENTS, { cache: "no-store", signal: stop.signal, headers: last ? { "Last-Event-ID": last } : {} });
      if (response.status === 404) {
        become("none");
        return;
      }
      if (!response.ok) throw new Error(`${response.status} ${response.statusText}`);
      if (live.state === "lost") refresh();
      become("live");
      changed();
      wait = 250;
      for await (const event of eventsOf(response.body, () => {
        clearTimeout(quiet);
        quiet = setTimeout(() => stop.abort(), QUIET_MS);
      })) {
        last = event.id || last; // A place may come alone.
        if (event.kind) take(event);
      }
    } catch { /* Lost is lost, whatever the reason; it is tried again. */ }
    clearTimeout(quiet);
    if (live.state === "live") refresh(); // The agent may be gone: then the page says that it is old.
    become("lost");
    changed();
    await sleep(wait);
  }
}

// eventsOf reads server-sent events from a stream. EventSource would do, but it hides the
// comments by which a silent stream is told from a dead one.
async function* eventsOf(body, heard) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { done, value: piece } = await reader.read();
    if (done) return;
    heard();
    text = (text + piece).replaceAll("\r\n", "\n");
    for (let end = text.indexOf("\n\n"); end >= 0; end = text.indexOf("\n\n")) {
      const fields = {};
      for (const line of text.slice(0, end).split("\n")) {
        const colon = line.indexOf(":");
        if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 1).trimStart();
      }
      text = text.slice(end + 2);
      let data = {};
      try {
        data = JSON.parse(fields.data || "{}");
      } catch { /* An event without sense still says that something happened. */ }
      yield { ...data, id: fields.id || data.id, kind: fields.event || data.kind };
    }
  }
}
