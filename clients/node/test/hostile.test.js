"use strict";

// A visitor tries to end the process of an application that throws from every callback. He overlaps generated
// requests, clicks twice, logs in and out, takes locks, and replays every cookie that he has ever had.

const assert = require("node:assert/strict");
const { fork } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");
const { text } = require("node:stream/consumers");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { Random, forEachSeed } = require("./random.js");
const { startNode } = require("./site.js");

const SAVES = ["change", "save", "save", "remove", "login", "login", "logout"];
const OPERATIONS = [...SAVES, "block", "regenerate", "destroy", "reload", "get", "set", "load"];
const RESPONSES = ["page", "redirect", "bug", "bugAfterResponse", "withoutWaiting", "afterResponse", "stream"];

const LOCK_WAIT_MS = 25; // after which a request is taken to wait for a lock, and the visitor goes on

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

async function startApp(t, ...args) {
  const env = { KLATCH_NODES: node.url };
  const child = fork(require.resolve("./throwing-app.js"), args, { env, execArgv: [], silent: true });
  t.after(() => child.kill());
  const exited = text(child.stderr).then((log) => assert.fail(`the application has exited:\n${log}`));
  const whileAlive = (promise) => Promise.race([promise, exited]);
  const [port] = await whileAlive(once(child, "message"));
  return { port, whileAlive };
}

class Visitor {
  cookies = [""]; // each one that he has had
  #port;

  constructor(port) {
    this.#port = port;
  }

  /** Sends a request's headers. `loaded` settles when it has its session, and `finish` lets its handler run. */
  begin({ method = "POST", path = "/", cookie = this.cookies.at(-1), ...query }) {
    const request = http.request(`http://127.0.0.1:${this.#port}${path}?${new URLSearchParams(query)}`, {
      method,
      headers: { Cookie: cookie, "Transfer-Encoding": "chunked" },
      agent: false,
      signal: AbortSignal.timeout(60_000),
    });
    request.flushHeaders();
    const result = this.#receive(request).catch((error) => ({ status: error.code }));
    return {
      loaded: Promise.race([new Promise((resolve) => request.on("information", resolve)), result]),
      finish: () => request.end() && result,
    };
  }

  visit(request) {
    return this.begin(request).finish();
  }

  async #receive(request) {
    const [response] = await once(request, "response");
    const cookies = response.headers["set-cookie"]?.map((line) => line.split(";")[0]).join("; ");
    if (cookies?.includes("connect.sid=s")) this.cookies.push(cookies);
    return { status: response.statusCode, body: await text(response) };
  }
}

function drawRequest(r, visitor) {
  const isPlainSave = r.flip();
  return {
    method: r.pick(["GET", "POST"]),
    path: r.pick(["/", "/", "/", "/locked"]),
    cookie: r.flip() ? visitor.cookies.at(-1) : r.pick(visitor.cookies),
    steps: Array.from({ length: 1 + r.below(3) }, () => r.pick(isPlainSave ? SAVES : OPERATIONS)),
    response: r.pick(isPlainSave ? ["page", "redirect"] : RESPONSES),
    attribute: r.pick(["credit", "cart"]),
    user: r.user(),
    async: r.flip(),
  };
}

/** Returns the results that a request may have. No request may be left without a response. */
function allowedStatuses({ steps, response }) {
  if (response === "stream") return [200, 409, "ECONNRESET"];
  if (response === "bug") return [409, 500];
  const canThrow = steps.includes("reload") || steps.includes("load"); // as on any store, if the session has ended
  return canThrow ? [200, 302, 409, 500] : [200, 302, 409];
}

/** Begins some requests, and lets them go on in a random order. Returns each one with its result. */
async function overlap(r, visitor) {
  const requests = Array.from({ length: 2 + r.below(2) }, () => drawRequest(r, visitor));
  if (r.flip()) requests.push(requests[0]); // a double click
  const waiting = [];
  for (const request of requests) {
    const { loaded, finish } = visitor.begin(request);
    await Promise.race([loaded, sleep(LOCK_WAIT_MS)]);
    waiting.splice(r.below(waiting.length + 1), 0, async () => ({ request, ...(await finish()) }));
  }
  const results = [];
  for (const finish of waiting) {
    results.push(finish());
    if (r.flip()) await Promise.race([results.at(-1), sleep(LOCK_WAIT_MS)]);
  }
  return Promise.all(results);
}

for (const express of ["express4", "express"]) {
  for (const mode of ["middleware", "plain"]) {
    test(`replaying the cookie from before a login ends no process (${express}, ${mode})`, async (t) => {
      const { port, whileAlive } = await startApp(t, express, mode);
      const visitor = new Visitor(port);
      const save = { steps: "save", response: "page", attribute: "cart" };
      await visitor.visit(save);
      const early = visitor.begin(save);
      await early.loaded;
      await visitor.visit({ steps: "login", response: "page", user: "ann" });
      const results = [await early.finish(), await visitor.visit({ ...save, cookie: visitor.cookies[1] })];
      await whileAlive(sleep(100));
      assert.deepEqual([results[0].status, results[1].status], [409, 409]);
    });

    test(`a hostile visitor ends no process (${express}, ${mode})`, async (t) => {
      const { port, whileAlive } = await startApp(t, express, mode);
      const statuses = new Set();
      await forEachSeed(t, async (t, seed) => {
        const r = new Random(seed);
        const visitor = new Visitor(port);
        await visitor.visit({ steps: "save", response: "page", attribute: "credit" });
        for (let round = 0; round < 4; round++) {
          const results = await overlap(r, visitor);
          await whileAlive(sleep(5));
          for (const result of results) {
            assert.ok(allowedStatuses(result.request).includes(result.status), JSON.stringify(result));
            statuses.add(result.status);
          }
        }
      });
      await whileAlive(sleep(100));
      assert.ok(statuses.has(409) && statuses.has(500), "no request has lost a race, or none has thrown");
    });
  }
}
