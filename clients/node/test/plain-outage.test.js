"use strict";

// express-session reports a failed save only after the response has started. The store must fail the request anyway.

const assert = require("node:assert/strict");
const { RedisStore } = require("./connect-redis.mjs");
const { test } = require("node:test");
const { KLATCH, withControl } = require("./controls.js");
const { inOrder, invoke, login, logout, set, startSite } = require("./site.js");

const { servers, testOn } = withControl();

const OUTAGE = { status: 503, type: "urn:klatch:error:store-unavailable", clusterWide: true };
const failWrites = ({ line }) => (line.startsWith("GET") ? undefined : OUTAGE);
const ignoring = (method) => (req) => new Promise((resolve) => req.session[method](() => resolve()));

// The name of an action, whether its visitor is logged in, and its handler.
const ACTIONS = [
  ["a change", true, set({ cart: 2 })],
  ["a change below an error page", true, (req, res) => set({ attempts: 1 })(req) && res.sendStatus(401)],
  ["a change before a stream", true, (req, res) => set({ cart: 2 })(req) && res.write("a") && res.end()],
  ["a save whose error is ignored", true, inOrder(set({ cart: 2 }), ignoring("save"))],
  ["a guest's first change", false, set({ cart: 2 })],
  ["a guest's login", false, set({ userId: "ann" })],
  ["a login with regenerate", true, inOrder(ignoring("regenerate"), set({ userId: "bob" }))],
  ["Passport's login", false, login("ann")],
  ["Passport's logout", true, logout],
  ["a logout in place", true, set({ userId: undefined })],
  ["a logout with destroy", true, ignoring("destroy")],
  ["a logout with regenerate", true, ignoring("regenerate")],
  ["a logout that lets the cookie expire", true, (req) => (req.session.cookie.maxAge = 0)],
];

async function loggedIn(site) {
  const browser = site.browser();
  await browser.visit(inOrder(login("ann"), set({ userId: "ann" })));
  return browser;
}

testOn(KLATCH, "a change, a login and a logout fail in an outage", async (start) => {
  const site = await start({ user: (session) => session.userId });
  for (const [name, hasUser, handler] of ACTIONS) {
    const browser = hasUser ? await loggedIn(site) : site.browser();
    const before = await browser.values();
    site.fault = failWrites;
    const { status } = await browser.visit(handler, "/", "POST");
    site.fault = () => {};
    assert.deepEqual([status, await browser.values()], [503, before], name);
  }
});

test("control: connect-redis reports success for a change that it has not saved", async (t) => {
  const store = new RedisStore({ client: servers.redis.client });
  const browser = await loggedIn(await startSite(t, undefined, { store, plain: true }));
  t.mock.method(servers.redis.client, "set", () => Promise.reject(new Error("down")));
  const { status } = await browser.visit(set({ cart: 2 }), "/", "POST");
  assert.deepEqual([status, (await browser.values()).cart], [200, undefined]);
});

testOn(KLATCH, "a logout that unsets the session, and a change in a stream, do not look successful", async (start) => {
  const site = await start({ session: { unset: "destroy" } });
  const unset = (req) => (req.session = null);
  const lateChange = (req, res) => res.write("a") && set({ cart: 2 })(req) && res.end();
  const browser = await loggedIn(site);
  site.fault = failWrites;
  for (const handler of [unset, lateChange]) {
    const result = await browser.visit(handler).catch((error) => error);
    assert.ok(result.status === 503 || result.code === "ECONNRESET", `${handler}: ${result.status}`);
  }
  site.fault = () => {};
  assert.deepEqual([(await browser.visit(unset)).status, await browser.values()], [200, {}]);
});

testOn(KLATCH, "a guest's page that stores nothing is served in an outage, without a call", async (start) => {
  const site = await start();
  site.fault = () => OUTAGE;
  assert.deepEqual([await site.browser().values(), site.calls], [{}, []]);
});

testOn(KLATCH, "a session that cannot be stored fails its request, and not the process", async (start) => {
  const site = await start();
  let nested = [];
  for (let depth = 0; depth < 100_000; depth++) nested = [nested]; // as JSON.parse makes of a visitor's body
  for (const value of [nested, "x".repeat(5_000_000)]) {
    for (const browser of [site.browser(), await loggedIn(site)]) {
      const before = await browser.values();
      const { status } = await browser.visit((req, res) => setImmediate(() => set({ value })(req) && res.end()));
      assert.deepEqual([status, await browser.values()], [500, before]);
    }
  }
});

testOn(["plain"], "a route can shrink a session that was too large", async (start) => {
  const browser = await loggedIn(await start());
  const { status } = await browser.visit(async (req) => {
    req.session.upload = "x".repeat(5_000_000);
    await assert.rejects(invoke(req.session, "save"));
    req.session.upload = "too large";
  });
  assert.deepEqual([status, (await browser.values()).upload], [200, "too large"]);
});

testOn(KLATCH, "with no node at all, a change fails, and only the log gets the address", async (start) => {
  const site = await start({ timeout: 50 });
  site.fault = () => 502;
  let stack;
  site.errorHandler = (error, res) => {
    stack = error.stack;
    res.status(error.statusCode).send(error.message); // as NestJS does
  };
  const { status, body, headers } = await site.browser().visit(set({ cart: 1 }), "/", "POST");
  assert.deepEqual([status, body, headers["set-cookie"]], [503, "klatch: no node is available", undefined]);
  assert.match(stack, /no node is available: .*(127\.0\.0\.1|no response in time)/);
});
