"use strict";

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { KlatchStore } = require("connect-klatch");
const { invoke, login, logout, send, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

test("import and require give the same class", async () => {
  assert.equal((await import("connect-klatch")).KlatchStore, KlatchStore);
});

test("mistakes in the configuration fail at startup", () => {
  const mistakes = {
    node: "x",
    nodes: "localhost:7070",
    token: "a\nb",
    timeout: "5s",
    lockPaths: ["/a/*"],
    user: "id",
    ttl: 0,
  };
  for (const [name, value] of Object.entries(mistakes)) {
    assert.throws(() => new KlatchStore({ application: "test", [name]: value }), new RegExp(`klatch: .*${name}`));
  }
});

test("a read is one call, and a write sends only the change", async (t) => {
  const site = await startSite(t, node, { session: { resave: true, cookie: { maxAge: 60_000 } } });
  const browser = site.browser();
  await browser.visit();
  assert.deepEqual([site.calls, browser.cookies.size], [[], 0]);

  await browser.visit(set({ cart: { tea: 1, old: 1, note: "unchanged" }, at: new Date(0) }));
  site.calls.length = 0;
  await browser.visit(set({ at: new Date(0), nothing: undefined }));
  assert.equal(site.calls.length, 1);
  assert.match(
    site.calls[0].headers["klatch-after"],
    new RegExp(`^${browser.cookies.get("connect.sid.v").split(".")[0]}$`),
  );

  const [version] = browser.cookies.get("connect.sid.v").split(".");
  await browser.visit(({ session }) => Object.assign(session.cart, { tea: 2, old: undefined }));
  const sent = JSON.parse(site.calls[2].body);
  assert.ok(sent.snapshot.read.includes("cart"));
  assert.deepEqual(sent, {
    attributes: { cart: { tea: 2, note: "unchanged" } },
    delete: [],
    snapshot: {
      version,
      read: sent.snapshot.read,
      listed: "names", // the response shows the session
      status: 200,
      framework: "express",
      method: "GET",
      route: "/",
      libraries: ["passport"],
      bookkeeping: ["cookie"],
    },
  });
  assert.equal(site.calls.length, 3);
  assert.equal(site.calls[2].socket, site.calls[0].socket);
});

test("any value can be changed into any other", async (t) => {
  const browser = (await startSite(t, node)).browser();
  const nest = (depth, value) => (depth === 0 ? value : { a: nest(depth - 1, value) });
  const values = [
    undefined,
    null,
    "é\ud800",
    [{ a: null }],
    {},
    { a: null, b: {} },
    { a: { b: 1 }, $base64: "!", "": 1, constructor: 1 },
    JSON.parse('{"__proto__": {"polluted": true}}'),
    nest(80, { kept: 1, old: 1 }),
    nest(80, { kept: 1, new: 1 }),
  ];
  for (const from of values) {
    await browser.visit(set(values.map(() => from)));
    await browser.visit(set(values));
    assert.deepEqual(await browser.values(), JSON.parse(JSON.stringify({ ...values })));
  }
  assert.equal({}.polluted, undefined);
});

test("with session.conflict=strict, the second change to an attribute fails", async (t) => {
  const strict = await startNode("--session.conflict=strict");
  t.after(strict.stop);
  const browser = (await startSite(t, strict)).browser();
  await browser.visit(set({ a: 0 }));
  const same = await browser.begin(set({ a: 2 }));
  const other = await browser.begin(set({ b: 2 }));
  const withLogin = await browser.begin((req) => {
    req.session.a = 3;
    return login("ann")(req);
  });
  await browser.visit(set({ a: 1 }));
  assert.deepEqual([(await same()).status, (await other()).status, (await withLogin()).status], [409, 200, 409]);
  assert.deepEqual(await browser.values(), { a: 1, b: 2 });
});

test("locked paths lose no update, however they are spelled", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/cart"] });
  const browser = site.browser();
  await browser.visit(set({ count: 0 }), "/cart");
  const paths = ["/cart", "/CART/", "/cart?a", "/cart#a", "/%63art/%", "/cart/..", "http://shop.example/cart"];
  async function addTwo({ session }) {
    session.count++;
    await invoke(session, "save");
    session.count++;
  }
  await Promise.all(paths.map((path) => browser.visit(addTwo, path)));
  assert.deepEqual(await browser.values(), { count: 2 * paths.length });
  site.calls.length = 0;
  await browser.visit(undefined, "/cartoon");
  assert.ok(site.calls.some(({ line }) => line === "GET /v1/session"));
});

test("a lock is renewed, and released by a request that saves nothing", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/"] });
  const called = (line) => new Promise((resolve) => (site.fault = (call) => call.line === line && resolve()));
  const browser = site.browser();
  await browser.visit(set({ a: 1 }));
  for (const handler of [undefined, set({ a: 1n })]) {
    const finish = await browser.begin(handler);
    if (!handler) await called("PUT /v1/session/lock");
    await Promise.all([called("DELETE /v1/session/lock"), finish()]);
  }
});

test("writes are retried when their response is lost", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/locked"] });
  const seen = new Set();
  site.fault = ({ line, headers }) => {
    const write = line === "DELETE /v1/session" ? headers["klatch-session"] : headers["idempotency-key"];
    if (!write || seen.has(write)) return;
    seen.add(write);
    return "drop";
  };
  for (const path of ["/", "/locked"]) {
    const browser = site.browser();
    for (const step of [set({ a: 1 }), set({ b: 1 }), login("ann")]) await browser.visit(step, path);
    assert.deepEqual(await browser.values(), { a: 1, b: 1, user: "ann" });
    assert.equal((await browser.visit(logout, path)).status, 200);
  }
  assert.deepEqual([seen.size, site.errors], [10, []]);
});

test("a failed read is an error, never a new session", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(set({ a: 1 }));
  for (const [fault, want] of [
    [503, 503],
    [401, 500],
    [404, 500],
  ]) {
    const session = { saveUninitialized: true, unset: "destroy" };
    const site = await startSite(t, node, { session, timeout: fault === 503 ? 1 : undefined });
    site.fault = ({ line }) => line.startsWith("GET") && fault;
    const response = await site.browser(browser.cookies).visit();
    assert.deepEqual([response.status, response.headers["set-cookie"]], [want, undefined]);
  }
  assert.deepEqual(await browser.values(), { a: 1 });
});

test("the version cookie has the session cookie's attributes, and may be forged", async (t) => {
  const cookie = { secure: true, partitioned: true, sameSite: "none", maxAge: 60_000 };
  const browser = (await startSite(t, node, { session: { name: "shop", cookie } })).browser();
  for (const forged of ["", "é", "-1", "9".repeat(18), "9".repeat(30)]) {
    browser.cookies.set("shop.v", `${forged}.0`);
    const [id, version] = (await browser.visit(set({ forged }))).headers["set-cookie"];
    assert.match(version, /^shop\.v=\d+\.\d+;.*Partitioned/);
    assert.deepEqual(version.split(";").slice(1), id.split(";").slice(1));
  }
});

test("the version cookie is deleted when its session ends or is found missing", async (t) => {
  const site = await startSite(t, node, { session: { cookie: { domain: "shop.example" } } });
  const browser = site.browser();
  await browser.visit(set({ a: 1 }));
  const copy = site.browser(browser.cookies);
  for (const { headers } of [await browser.visit((req) => invoke(req.session, "destroy")), await copy.visit()]) {
    assert.match(String(headers["set-cookie"]), /^connect\.sid\.v=; Domain=shop\.example; Path=\/; Expires=.* 1970/);
  }
  assert.equal((await browser.visit()).headers["set-cookie"], undefined);
});

test("a logout is attempted after a failed save", async (t) => {
  const site = await startSite(t, node, { session: { unset: "destroy" } });
  const browser = site.browser();
  await browser.visit(login("ann"));
  site.fault = ({ line }) => line.startsWith("POST") && 507;
  await browser.visit(async (req) => {
    req.session.a = 1;
    await assert.rejects(invoke(req.session, "save"));
    req.session = null;
  });
  assert.deepEqual(await browser.values(), {});
});

test("cookie.maxAge is the idle timeout", async (t) => {
  const browser = (await startSite(t, node)).browser();
  const headers = {};
  await browser.visit(set({ a: 1 }));
  for (const [maxAge, want] of [
    [3_600_000, 3_600],
    [null, 86_400],
    [0, undefined],
  ]) {
    await browser.visit((req) => {
      req.session.cookie.originalMaxAge = maxAge;
      headers["Klatch-Session"] = req.sessionID;
    });
    assert.equal(JSON.parse((await send(`${node.url}/v1/session`, { headers })).body).idleSeconds, want);
  }
});

test("a WebSocket can reload and save its session", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/"] });
  const browser = site.browser();
  await browser.visit(set({ a: 1, passport: { user: "ann" } }));
  const req = { url: "/", headers: { cookie: browser.cookieHeader } };
  await invoke(site, "middleware", req, {});
  await browser.visit(set({ a: 2 }));
  await invoke(req.session, "reload");
  req.session.b = req.session.a;
  await invoke(req.session, "save");
  assert.deepEqual(await browser.values(), { a: 2, b: 2, user: "ann" });
});

test("reading the session again writes nothing back", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(set({ a: 1 }));
  const peek = await browser.begin((req) => invoke(req.sessionStore, "get", req.sessionID));
  const reload = await browser.begin((req) => assert.rejects(invoke(req.session, "reload")));
  await browser.visit(set({ a: 2 }));
  await peek();
  assert.deepEqual(await browser.values(), { a: 2 });
  await browser.visit(logout);
  assert.equal((await reload()).status, 200);
  assert.deepEqual(await browser.values(), {});
});

test("the store works outside requests", async () => {
  const store = new KlatchStore({ application: "test", nodes: node.url });
  const id = crypto.randomUUID();
  await invoke(store, "set", id, { cookie: { path: "/", httpOnly: true }, a: 0, b: 0 });
  const first = await invoke(store, "get", id);
  const second = await invoke(store, "load", id);
  await invoke(store, "set", id, Object.assign(first, { a: 1 }));
  await invoke(Object.assign(second, { b: 1 }), "save");
  assert.deepEqual({ ...(await invoke(store, "get", id)) }, { ...first, a: 0, b: 1 });
  await invoke(store, "set", id, { passport: { user: id } });
  assert.equal((await store.sessionsOf(id)).length, 1);
  await invoke(store, "destroy", id);
  await assert.rejects(invoke(store, "set", id, Object.assign(first, { a: 2 })), { code: "session-gone" });
  assert.equal(await invoke(store, "get", id), null);
});
