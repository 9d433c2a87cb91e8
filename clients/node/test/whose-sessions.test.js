"use strict";

// Which application and which user a session belongs to.

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { test } = require("node:test");
const { KlatchStore, MemoryStore } = require("connect-klatch");
const express = require("express");
const expressSession = require("express-session");
const { RedisStore } = require("./connect-redis.mjs");
const { Passport } = require("passport");
const { KLATCH, withControl } = require("./controls.js");
const { invoke, listen, login, send, set, startSite } = require("./site.js");

const { servers, testOn } = withControl();

function newStore(t, options) {
  const logger = { info() {}, warn() {} };
  const store = new KlatchStore({ application: "test", nodes: servers.node.url, logger, ...options });
  t.after(() => store.close());
  return store;
}

const callsAboutUsers = (store, req) => [
  () => store.sessionsOf("ann", req),
  () => store.logoutSession("ann", "id"),
  () => store.logoutEverywhere("ann", req),
  ...(req ? [() => store.logoutOthers(req)] : []),
];

test("a store needs the application's name", () => {
  assert.throws(() => new KlatchStore(), /set the option application.*"default" keeps the sessions/);
  for (const application of ["", 7, null, "ü".repeat(129), "a\ud83d"]) {
    assert.throws(() => new KlatchStore({ application }), /application must be a string of 1 to 256 bytes/);
  }
});

testOn(KLATCH, "applications share sessions and users only if they have the same name", async (start) => {
  const [shop, twin, blog] = await Promise.all(
    ["shöp;unnamed", "shöp;unnamed", "shöp"].map((application) => start({ application })),
  );
  const [customer, author] = [shop.browser(), blog.browser()];
  await customer.visit(login(1));
  await author.visit(login(1));
  assert.deepEqual(await twin.browser(customer.cookies).values(), { user: 1 });
  assert.deepEqual(await blog.browser(customer.cookies).values(), {});

  const devices = await shop.store.sessionsOf(1);
  assert.deepEqual([devices.length, await blog.store.logoutSession(1, devices[0].id)], [1, false]);
  await blog.store.destroy(devices[0].id);
  await blog.store.logoutEverywhere(1);
  assert.deepEqual([await customer.values(), await author.values()], [{ user: 1 }, {}]);
  await shop.store.logoutEverywhere(1);
});

testOn(KLATCH, "logoutEverywhere reaches the applications that it names", async (start) => {
  const sites = await Promise.all(["accounts", "shop", "a&b ü", "blog"].map((application) => start({ application })));
  const browsers = sites.map((site) => site.browser());
  await Promise.all(browsers.map((browser) => browser.visit(login(154))));
  const { store } = sites[0];
  await assert.rejects(store.logoutEverywhere(154, { also: ["shop"] }), /third argument/);
  await assert.rejects(store.logoutEverywhere(154, undefined, { also: "shop" }), /must be an array/);
  await store.logoutEverywhere(154, undefined, { also: ["shop", "a&b ü"] });
  assert.deepEqual(await Promise.all(browsers.map((browser) => browser.values())), [{}, {}, {}, { user: 154 }]);
});

testOn(KLATCH, "clear ends all sessions of its application, and no others", async (start) => {
  const [shop, blog] = await Promise.all(["cleared/ü", "kept"].map((application) => start({ application })));
  const [customer, author] = [shop.browser(), blog.browser()];
  await Promise.all([customer.visit(login(155)), author.visit(login(155))]);
  const guests = Array.from({ length: 150 }, () => randomUUID()); // more than one page
  for (const id of guests) await shop.store.set(id, { cookie: {}, cart: "tea" });

  const { status } = await customer.visit((req) => invoke(req.sessionStore, "clear"));
  assert.deepEqual([status, await customer.values(), await author.values()], [200, {}, { user: 155 }]);
  for (const id of guests) assert.equal(await shop.store.get(id), null);
});

test("a node's URL that ends in /v1 is named as the cause", async (t) => {
  const store = newStore(t, { nodes: `${servers.node.url}/v1` });
  await assert.rejects(store.get("id"), { stack: /must not end in \/v1/ });
});

test("control: connect-redis separates applications that have different prefixes", async (t) => {
  const { client } = servers.redis;
  const start = (prefix) => startSite(t, undefined, { plain: true, store: new RedisStore({ client, prefix }) });
  const customer = (await start("shop:")).browser();
  await customer.visit(login(1));
  assert.deepEqual(await (await start("blog:")).browser(customer.cookies).values(), {});
});

testOn(KLATCH, "only the name default serves the sessions without a name, but any name revokes them", async (start) => {
  const [old, other] = await Promise.all(["default", "other"].map((application) => start({ application })));
  old.fault = ({ headers }) => void delete headers["klatch-application"];
  const browser = old.browser();
  await browser.visit(login("veteran"));
  old.fault = () => {};
  assert.deepEqual([await browser.values(), await other.browser(browser.cookies).values()], [{ user: "veteran" }, {}]);
  await other.store.logoutEverywhere("veteran");
  assert.deepEqual(await browser.values(), {});
});

for (const kind of ["middleware", "plain", "memory"]) {
  /** Serves one request with a new store, and returns the message of each call about users, or "ok". */
  async function firstRequest(t, middlewares, values, options) {
    const store = kind === "memory" ? new MemoryStore(options) : newStore(t, options);
    const settings = { secret: "secret", resave: false, saveUninitialized: false };
    const sessions = kind === "plain" ? expressSession({ ...settings, store }) : store.middleware(settings);
    const app = express().use(sessions, ...middlewares, async (req, res) => {
      Object.assign(req.session, values);
      await new Promise((resolve) => req.session.save(resolve));
      const results = [];
      for (const call of callsAboutUsers(store, req).reverse()) {
        results.push(await call().then(() => "ok", String));
      }
      res.json(results);
    });
    return JSON.parse((await send(await listen(t, app), {})).body);
  }

  test(`calls about users fail if the store cannot know them (${kind})`, async (t) => {
    const passport = new Passport();
    for (const [middlewares, values, options] of [
      [[], { userId: "ann" }],
      [[passport.initialize()], { userId: "ann" }], // as for OAuth with `session: false`
      [[passport.session()], { passport: { user: { nameID: "ann" } } }],
      [[], { account: { name: "ann" } }, { user: (session) => session.account }],
    ]) {
      for (const result of await firstRequest(t, middlewares, values, options)) {
        assert.match(result, /set the option user/);
      }
    }
  });

  test(`calls about users work from the first request, with Passport or the option (${kind})`, async (t) => {
    const ok = Array(4).fill("ok");
    assert.deepEqual(await firstRequest(t, [new Passport().session()], {}), ok);
    assert.deepEqual(await firstRequest(t, [], {}, { user: (session) => session.userId }), ok);
  });
}

test("a job must name the option user", async (t) => {
  const user = (session) => session.userId;
  const browser = (await startSite(t, servers.node, { user })).browser();
  await browser.visit(set({ userId: "ann" }));
  for (const call of callsAboutUsers(newStore(t))) await assert.rejects(call, /set the option user/);
  await newStore(t, { user }).logoutEverywhere("ann");
  assert.deepEqual(await browser.values(), {});
});

testOn(KLATCH, "a session from before the option user is revocable after its next page", async (start, kind) => {
  const [before, after] = [await start(), await start({ user: (session) => session.userId })];
  const old = before.browser();
  await old.visit(set({ userId: kind }));
  const browser = after.browser(old.cookies);
  const pages = [await browser.begin(), await browser.begin(), await browser.begin(set({ a: 1 }), "/", "POST")];
  for (const finish of pages) {
    assert.equal((await finish()).status, 200);
    assert.equal((await after.store.sessionsOf(kind)).length, 1);
  }
  assert.equal((await browser.values()).userId, kind);
  await after.store.logoutEverywhere(kind);
  assert.deepEqual(await browser.values(), {});
});

test("calls about users fail if the middleware keeps the sessions in another store", async (t) => {
  const store = newStore(t, { user: (session) => session.userId });
  store.middleware({ secret: "secret", resave: false, saveUninitialized: false, store: new MemoryStore() });
  for (const call of callsAboutUsers(store)) await assert.rejects(call, /option store names another store/);
});
