"use strict";

// Overlaps generated requests whose writes depend on their reads. Each stored session must be one that some of those
// requests produce when they run one at a time, each up to one of its saves.

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { MemoryStore } = require("express-session");
const { Random, forEachSeed } = require("./random.js");
const { invoke, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

const namesOf = (session) =>
  Object.keys(session)
    .filter((name) => name !== "cookie")
    .sort();
const entriesOf = (session) => namesOf(session).map((name) => [name, session[name]]);
const describe = (session) => JSON.stringify(entriesOf(session));

// `seen` begins with the request's number, and collects what it has read.
const operations = {
  get: (session, name, seen) => seen.push(JSON.stringify(session[name])),
  has: (session, name, seen) => seen.push(name in session),
  names: (session, name, seen) => seen.push(namesOf(session)),
  values: (session, name, seen) => seen.push(describe(session)),
  derive: (session, name, seen) => (session[name] = { from: seen.join() }),
  addMember: (session, name, seen) => ((session[name] ||= {})[seen[0]] = seen.join()),
  assignBack: (session, name) => (session[name] = session[name] || {}),
  reset: (session, name) => (session[name] = false),
  remove: (session, name) => delete session[name],
};

/** Returns a request, which has one stage for each of its saves. */
function drawRequest(r, number) {
  const drawStep = () => [r.pick([...Object.keys(operations), "get", "derive", "derive"]), r.name()];
  const drawStage = () => Array.from({ length: 2 + r.below(3) }, drawStep);
  const stages = Array.from({ length: r.pick([1, 1, 2]) }, drawStage);
  return { number, stages, method: r.pick(["GET", "POST"]), rotates: r.below(6) === 0 };
}

function runStage(stage, session, seen) {
  for (const [operation, name] of stage) operations[operation](session, name, seen);
}

function serialResults(initial, requests, results = new Set()) {
  results.add(describe(initial));
  for (const request of requests) {
    const others = requests.filter((other) => other !== request);
    const session = structuredClone(initial);
    const seen = [request.number];
    for (const stage of request.stages) {
      runStage(stage, session, seen);
      serialResults(session, others, results);
    }
  }
  return results;
}

/** Returns a function whose first call lets the request load its session. Each further call runs a stage. */
function stepper(browser, { number, stages, method, rotates }, ids) {
  let response;
  let onPause;
  let resume;
  function pause() {
    onPause();
    return new Promise((resolve) => (resume = resolve));
  }
  async function handle(req, res) {
    const seen = [number];
    if (!ids.has(req.session.id)) return res.send("done"); // a rotation has ended the session
    for (const stage of stages) {
      await pause();
      runStage(stage, req.session, seen);
      if (rotates && stage === stages[0]) {
        const values = Object.fromEntries(entriesOf(req.session));
        await invoke(req.session, "regenerate");
        Object.assign(req.session, values);
        ids.add(req.session.id);
      }
      if (stage !== stages.at(-1)) await invoke(req.session, "save").catch((error) => assert.equal(error.status, 409));
    }
    res.send("done");
  }
  return async () => {
    const paused = new Promise((resolve) => (onPause = resolve));
    resume?.();
    response ??= browser.visit(handle, "/", method);
    const ended = await Promise.race([paused, response]);
    if (ended) assert.ok([200, 409].includes(ended.status), ended.body);
  };
}

for (const [mode, start] of Object.entries({
  middleware: (t) => startSite(t, node, { nodes: node.url }),
  "session({ store })": (t) => startSite(t, node, { nodes: node.url, plain: true }),
  "the stock MemoryStore": (t) => startSite(t, node, { store: new MemoryStore(), plain: true }),
})) {
  test(`${mode}: overlapping requests store only what they could one at a time`, async (t) => {
    const site = await start(t);
    await forEachSeed(t, async (t, seed) => {
      const r = new Random(seed);
      const initial = { [r.name()]: false, [r.name()]: { initial: 1 } };
      const requests = [1, 2, 3].map((number) => drawRequest(r, number));
      const allowed = serialResults(initial, requests);
      const ids = new Set();
      const first = site.browser();
      await first.visit((req) => {
        set(initial)(req);
        ids.add(req.session.id);
      });

      const steps = requests.flatMap((request) =>
        Array(1 + request.stages.length).fill(stepper(site.browser(first.cookies), request, ids)),
      );
      while (steps.length > 0) {
        const [step] = steps.splice(r.below(steps.length), 1);
        await step();
        for (const id of ids) {
          const stored = await invoke(site.store, "get", id);
          if (stored) assert.ok(allowed.has(describe(stored)), JSON.stringify({ stored, initial, requests }));
        }
      }
    });
  });
}
