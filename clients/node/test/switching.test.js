"use strict";

const assert = require("node:assert/strict");
const { createHash, randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const path = require("node:path");
const { after, before, test } = require("node:test");
const { inspect } = require("node:util");
const { KlatchStore, MemoryStore } = require("connect-klatch");
const { RedisStore } = require("./connect-redis.mjs");
const { invoke, login, send, set, startNode, startRedis, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

function newStore(t) {
  const store = new KlatchStore({
    application: "test",
    nodes: node.url,
    user: ({ userId }) => userId,
    logger: { info() {}, warn() {} },
  });
  t.after(() => store.close());
  return store;
}

async function idleSeconds(id) {
  const { body } = await send(`${node.url}/v1/session?passive`, { headers: { "Klatch-Session": id } });
  return JSON.parse(body).idleSeconds;
}

test("imported users stay logged in, and can be logged out", async (t) => {
  const count = Number(process.env.SEQUENCES ?? 30);
  const { client, stop } = await startRedis();
  t.after(stop);
  const session = { cookie: { maxAge: 50_000_000 } };
  const old = await startSite(t, node, { store: new RedisStore({ client }), plain: true, session });
  const site = await startSite(t, node, { nodes: node.url, session });
  const browsers = Array.from({ length: count }, () => old.browser());
  for (const [i, browser] of browsers.entries()) await browser.visit(login(`imported-${i}`));

  // Reads extend a key without updating its cookie.
  const [id] = await old.store.ids();
  const touched = await old.store.get(id);
  touched.cookie.expires = new Date(0);
  await client.setEx(`sess:${id}`, 10_000, JSON.stringify(touched));
  await client.set("sess:corrupt", "{");

  const { imported, errors } = await site.store.importFrom(old.store);
  assert.deepEqual([imported, errors.length], [count, 1]);
  assert.equal(Math.ceil((await idleSeconds(id)) / 1000), 10);
  assert.equal((await site.store.importFrom(old.store)).skipped, count);
  for (const [i, { cookies }] of browsers.entries()) {
    const browser = site.browser(cookies);
    assert.deepEqual(await browser.values(), { user: `imported-${i}` });
    if (browser.cookieHeader.includes(id)) assert.equal(await idleSeconds(id), 50_000);
    await site.store.logoutEverywhere(`imported-${i}`);
    assert.deepEqual(await browser.values(), {});
  }
});

test("the import reads any store that lists its IDs", async (t) => {
  const store = newStore(t);
  const old = new MemoryStore();
  await invoke(old, "set", "short:1", { cookie: {}, userId: "listed" });
  assert.deepEqual(await store.importFrom(old), { imported: 1, skipped: 0, errors: [] });
  assert.equal((await store.get("short:1")).userId, "listed");
  await assert.rejects(store.importFrom({ all: (done) => done(null, [{}]) }), /without their IDs/);
});

test("the import takes the caller's expiry over the cookie's", async (t) => {
  const store = newStore(t);
  const [active, expired] = [randomUUID(), randomUUID()];
  const [past, future] = [new Date(0), new Date(Date.now() + 10_000_000)];
  const old = { get: (id, done) => done(null, { cookie: { expires: id === active ? past : future } }) };
  const sessions = [
    { id: active, expires: future },
    { id: expired, expires: past },
  ];
  for (const wrong of [{ id: active }, { sid: active, expires: future }, { id: active, expires: new Date(NaN) }]) {
    await assert.rejects(store.importFrom(old, [...sessions, wrong]), /each session to import needs/);
  }
  await assert.rejects(store.importFrom(old), /second argument/);
  assert.deepEqual(await store.importFrom(old, sessions), { imported: 1, skipped: 1, errors: [] });
  assert.equal(Math.ceil((await idleSeconds(active)) / 1000), 10);
});

test("the import does not count a live session as expired", async (t) => {
  const { store, warnings } = await startSite(t, node);
  const touched = { cookie: { expires: new Date(0) } };
  const old = { all: (done) => done(null, { touched }), get: (id, done) => done(null, { touched }[id]) };
  for (const [sessions, want] of [
    [undefined, /cookie.expires has passed/],
    [[{ id: "prefix:touched", expires: new Date(Date.now() + 10_000_000) }], /does not find a listed session/],
  ]) {
    const { skipped, errors } = await store.importFrom(old, sessions);
    assert.deepEqual([skipped, errors.length], [0, 1]);
    assert.match(errors[0].message, want);
  }
  assert.match(warnings.join(), /1 sessions could not be imported/);
});

test("the import warns if it finds no user", async (t) => {
  for (const user of [undefined, ({ email }) => email]) {
    const { store, warnings } = await startSite(t, node, { user });
    const old = new MemoryStore();
    await invoke(old, "set", randomUUID(), { cookie: {}, email: "ann@shop.example" });
    await invoke(old, "set", randomUUID(), { cookie: {} });
    await store.importFrom(old);
    assert.equal(warnings.join().includes("no imported session has a user"), !user);
  }
});

test("the import reports its progress, with an estimate", async (t) => {
  const lines = [];
  const { store } = await startSite(t, node, { logger: { info: (line) => lines.push(line), warn() {} } });
  const sessions = Array.from({ length: 2500 }, (_, i) => ({ id: String(i), expires: new Date(0) }));
  await store.importFrom({ get: (id, done) => done() }, sessions);
  assert.match(lines.join("\n"), /importing 2500 sessions.+1000 of 2500.+2000 of 2500 sessions, about \d+ s left/s);
});

test("deleting from the old store logs nobody out, but logoutOthers does", async (t) => {
  const old = await startSite(t, node, { store: new MemoryStore() });
  const site = await startSite(t, node);
  const devices = [old.browser(), old.browser(), old.browser()];
  for (const device of devices) await device.visit(login("moved"));
  await site.store.importFrom(old.store);
  const browsers = devices.map(({ cookies }) => site.browser(cookies));
  const users = () => Promise.all(browsers.map(async (browser) => (await browser.values()).user));
  await invoke(old.store, "clear");
  assert.deepEqual(await users(), ["moved", "moved", "moved"]);
  await browsers[0].visit((req) => site.store.logoutOthers(req));
  assert.deepEqual(await users(), ["moved", undefined, undefined]);
});

test("only an application with the same secret accepts another's login", async (t) => {
  const browser = (await startSite(t, node, { session: { secret: "first" } })).browser();
  await browser.visit(login("admin"));
  for (const [secret, want] of Object.entries({ second: {}, first: { user: "admin" } })) {
    const other = await startSite(t, node, { session: { secret } });
    assert.deepEqual(await other.browser(browser.cookies).values(), want);
  }
});

for (const [mode, options] of Object.entries({
  middleware: {},
  "session({ store })": { plain: true },
  MemoryStore: { store: new MemoryStore() },
})) {
  test(`${mode}: a user's devices can be listed and logged out`, async (t) => {
    const { store, browser } = await startSite(t, node, options);
    const [laptop, phone] = [browser(), browser()];
    await laptop.visit(login(mode));
    for (const end of [
      (req, id) => store.logoutSession(mode, id),
      (req, id) => invoke(store, "destroy", id),
      (req) => store.logoutOthers(req),
      (req) => store.logoutEverywhere(mode, req).then(() => login(mode)(req)),
    ]) {
      await phone.visit(login(mode));
      const { status, body } = await laptop.visit(async (req) => {
        const [other, ...more] = (await store.sessionsOf(mode, req)).filter(({ current }) => !current);
        assert.deepEqual([more, await store.logoutSession("another user", other.id)], [[], false]);
        assert.ok(Date.parse(other.loginTime) > 0, other.loginTime);
        await end(req, other.id);
      });
      assert.equal(status, 200, body);
      assert.deepEqual([await laptop.values(), await phone.values()], [{ user: mode }, {}]);
    }
  });
}

test("the middleware uses another store if it is given one", async (t) => {
  const site = await startSite(t, node, { session: { store: new MemoryStore() } });
  const browser = site.browser();
  await browser.visit(login("ann"));
  assert.deepEqual([await browser.values(), site.calls], [{ user: "ann" }, []]);
  assert.match(site.warnings.join(), /the sessions are not in klatch/);
});

test("any genid works, but no other client's cookie names its sessions", async (t) => {
  for (const id of ["shop:1", "x".repeat(21), "1".padStart(32, "0"), "é ".repeat(100)]) {
    const browser = (await startSite(t, node, { session: { genid: () => id } })).browser();
    await browser.visit(login("weak"));
    assert.deepEqual(await browser.values(), { user: "weak" });
    for (const guess of [encodeURI(id), createHash("sha256").update(id).digest("base64url")]) {
      assert.equal((await send(`${node.url}/v1/session`, { headers: { "Klatch-Session": guess } })).status, 404);
    }
  }
});

test("values can be compared, cloned and printed", async (t) => {
  const browser = (await startSite(t, node)).browser();
  const cart = { items: [{ tea: 1 }] };
  await browser.visit(set({ cart }));
  const { status, body } = await browser.visit(({ session }) => {
    assert.deepEqual([session.cart, structuredClone(session.cart), inspect(session.cart)], [cart, cart, inspect(cart)]);
  });
  assert.equal(status, 200, body);
});

test("a member can be named toJSON", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(set({ cart: {} }));
  await browser.visit(({ session }) => Object.assign(session.cart, { tea: 1, toJSON: 2 }));
  assert.equal((await browser.visit()).body, '{"cart":{"tea":1,"toJSON":2}}');
});

test("without the version cookie, saves wait for the other nodes", async (t) => {
  for (const plain of [false, true]) {
    const site = await startSite(t, node, { plain });
    const browser = site.browser();
    for (const step of [set({ a: 1 }), set({ a: 2 }), login("ann")]) await browser.visit(step);
    const confirmed = site.calls.filter(({ body }) => body).map(({ line }) => line.includes("confirm"));
    assert.deepEqual([confirmed, browser.cookies.has("connect.sid.v")], [[plain, plain, plain], !plain]);
  }
});

const frameworkOptions = { secret: "s".repeat(32), resave: false, saveUninitialized: false };

/** Starts an application that passes its requests to `handle`, and returns its URL. */
async function startNest(t, store, handle) {
  const { All, Controller, Module, Req } = require("@nestjs/common");
  class Pages {
    page(req) {
      return handle(req);
    }
  }
  class App {}
  Req()(Pages.prototype, "page", 0);
  All()(Pages.prototype, "page", Object.getOwnPropertyDescriptor(Pages.prototype, "page"));
  Controller()(Pages);
  const sessions = require("nestjs-session").SessionModule.forRoot({ session: { ...frameworkOptions, store } });
  Module({ imports: [sessions], controllers: [Pages] })(App);
  const app = await require("@nestjs/core").NestFactory.create(App, { logger: false, forceCloseConnections: true });
  t.after(() => app.close());
  await app.listen(0, "127.0.0.1");
  return app.getUrl();
}

test("nestjs-session saves whole sessions, and binds users", async (t) => {
  const name = "nest";
  const store = newStore(t);
  const site = await startSite(t, node, { store: new MemoryStore() }); // only for its browsers
  site.url = await startNest(t, store, async (req) => {
    await site.handlers[req.headers.handler](req, { send() {} }); // the framework sends the result
    return { ...req.session, cookie: undefined };
  });
  const browser = site.browser();
  await browser.visit(async (req) => {
    await invoke(req.session, "regenerate");
    Object.assign(req.session, { userId: name, cart: {}, role: "viewer" });
  });
  const slow = await browser.begin((req) => {
    req.session.cart.tea = 1;
    req.session.role = "viewer";
    (req.session.seen ??= {}).tea = 1;
  });
  await browser.visit(set({ cart: { pen: 1 }, seen: { pen: 1 }, role: "owner" }));
  await slow();
  assert.deepEqual(await browser.values(), { userId: name, cart: { tea: 1 }, seen: { tea: 1 }, role: "viewer" });

  const late = await browser.begin(set({ a: 1 }), "/", "POST");
  await store.logoutEverywhere(name);
  assert.equal((await late()).status, 409);
  assert.deepEqual(await browser.values(), {});
});

test("a session of @fastify/session is refused", async (t) => {
  const store = newStore(t);
  const session = Object.create({ isModified() {}, encryptedSessionId: "id.signature" });
  await assert.rejects(store.set("fastify", session), /does not support @fastify/);
  assert.equal(await store.get("fastify"), null);
});

test("a store warns if another one wraps it", async (t) => {
  for (const wrapped of [false, true]) {
    const warnings = [];
    const store = new KlatchStore({
      application: "test",
      nodes: node.url,
      logger: { info() {}, warn: (text) => warnings.push(text) },
    });
    const wrapper = Object.assign(new MemoryStore(), { set: store.set.bind(store), close: () => store.close() });
    const site = await startSite(t, node, { store: wrapped ? wrapper : store, plain: true });
    await site.browser().visit(set({ a: 1 }));
    assert.equal(warnings.join().includes("saves are not checked"), wrapped);
  }
});

test("the package has the project's license", () => {
  const read = (directory) => readFileSync(path.join(__dirname, directory, "LICENSE"), "utf8");
  assert.equal(read(".."), read("../../.."));
});
