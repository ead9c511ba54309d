// The pace of the page's reads, in virtual time and without a browser.

import assert from "node:assert/strict";
import { test } from "node:test";

const MINUTE_MS = 60000;
const STEP_MS = 10;

/**
 * Follows the status for a minute, in which the agent sends ten events each second.
 * @param {import("node:test").TestContext} t
 * @param {{takes?: number, busy?: boolean, hidden?: boolean, every?: number, rest?: number}} site
 * @returns {Promise<number>} the number of reads
 */
async function readsInAMinute(t, { takes = 0, busy = false, hidden = false, every = 1000, rest = 0 }) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"], now: MINUTE_MS });
  t.mock.method(Math, "random", () => 0);
  let reads = 0;
  let open = 0;
  let overlaps = 0;
  let events;
  globalThis.document = { hidden };
  t.mock.method(globalThis, "fetch", async (path) => {
    if (path.startsWith("/v1/events")) return new Response(new ReadableStream({ start: (controller) => { events = controller; } }));
    reads++;
    overlaps += open++;
    await new Promise((resolve) => setTimeout(resolve, takes));
    open--;
    return Response.json({}, busy ? { status: 503, headers: { "Retry-After": "1" } } : {});
  });
  const api = await import("./static/api.js?" + encodeURIComponent(t.name)); // a module with its own state
  api.listen(() => {});
  api.follow(() => ["/v1/status"], () => ({ every, rest }), () => {});
  for (let ms = 0; ms < MINUTE_MS; ms += STEP_MS) {
    if (ms % 100 === 0) events.enqueue(new TextEncoder().encode('event: vm-started\ndata: {"vm":"a"}\n\n'));
    await new Promise(setImmediate);
    t.mock.timers.tick(STEP_MS);
  }
  assert.equal(overlaps, 0);
  return reads;
}

const cases = {
  "events are followed at once in a small cluster": [{}, 300, 1000],
  "events cause about one read per second in a large cluster": [{ rest: 750 }, 60, 80],
  "a slow agent rests for half of the time": [{ takes: 2000 }, 13, 15],
  "a busy agent is asked less and less": [{ busy: true }, 8, 17],
  "a hidden tab ignores events": [{ hidden: true, every: 20000 }, 3, 3],
};

for (const [name, [site, least, most]] of Object.entries(cases)) {
  test(name, async (t) => {
    const reads = await readsInAMinute(t, site);
    assert.ok(reads >= least && reads <= most, `${reads} reads, want ${least} to ${most}`);
  });
}
