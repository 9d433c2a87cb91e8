"use strict";

// What the application's callbacks are told, and where their exceptions go.

const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const { after, before, test } = require("node:test");
const { setImmediate: yieldTurn } = require("node:timers/promises");
const { until } = require("./fake-nodes.js");
const { inOrder, invoke, listen, login, send, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

const save = (req) => invoke(req.session, "save");
const destroy = (req) => invoke(req.session, "destroy");

function fail() {
  throw new RangeError("a bug");
}

/** Returns a site whose error handler takes a while, and records its errors in `handled`. */
async function start(t, options) {
  const site = await startSite(t, node, options);
  site.handled = [];
  site.errorHandler = async (error, res) => {
    site.handled.push(error.code ?? error.message);
    await yieldTurn();
    if (res.headersSent) res.destroy();
    else res.status(error.status ?? 500).end();
  };
  const browser = site.browser();
  await browser.visit(set({ a: 1 }));
  return { site, browser };
}

/** Makes each write wait for a lock in vain, on a clock that skips the wait. Returns a function for the total. */
function lockOut(t, site, problem) {
  const now = performance.now.bind(performance);
  let waited = 0;
  t.mock.method(performance, "now", () => now() + waited);
  site.fault = ({ line, wait, body }) => {
    if (!line.startsWith("POST")) return undefined;
    if (wait !== "0s") waited += 13_000;
    return { status: 423, type: "urn:klatch:error:session-locked", ...problem?.(JSON.parse(body)) };
  };
  return () => waited;
}

for (const plain of [false, true]) {
  const mode = plain ? "session({ store })" : "middleware";

  test(`${mode}: the error handlers get what any callback throws`, async (t) => {
    const { site, browser } = await start(t, { plain });
    const calls = [
      (req, callback) => req.session.save(callback),
      (req, callback) => req.session.regenerate(callback),
      (req, callback) => req.session.destroy(callback),
      (req, callback) => req.sessionStore.touch(req.sessionID, req.session, callback),
      (req, callback) => req.sessionStore.set("other", { cookie: {} }, callback),
      (req, callback) => site.store.get(req.sessionID, callback),
      (req, callback) => req.sessionStore.load(req.sessionID, (error, session) => session.save(callback)),
    ];
    const discardResult = [
      (req, callback) => req.session.reload(callback),
      (req, callback) => req.login("ann", callback),
      (req, callback) => req.logout(callback),
    ];
    for (const call of [...calls, ...discardResult]) {
      for (const callback of calls.includes(call) ? [fail, async () => fail()] : [fail]) {
        await browser.visit(set({ a: 1 }));
        const { status } = await browser.visit((req, _res) => void call(req, callback));
        assert.deepEqual([status, site.handled.splice(0), site.errors], [500, ["a bug"], []], `${call}`);
      }
    }
    const { status } = await browser.visit((req, _res) => req.session.save(() => Promise.reject()));
    assert.equal(status, 500);
  });

  test(`${mode}: an exception aborts a stream, but leaves a complete response alone`, async (t) => {
    const { site, browser } = await start(t, { plain });
    for (const handler of [
      (req, res) => req.session.save(() => fail(res.send("done"))),
      (req, res) => req.session.save(() => fail(req.session.a++, res.send("done"))),
      (req, res) => res.send("done").on("finish", () => req.session.save(fail)),
    ]) {
      const { body } = await browser.visit(handler);
      await until(() => site.errors.length > 0);
      assert.deepEqual([body, site.handled, site.errors.splice(0).length], ["done", [], 1], `${handler}`);
    }
    const stream = (req, res) => res.write("a", () => req.session.save(fail));
    await assert.rejects(browser.visit(stream), { code: "ECONNRESET" });
  });

  test(`${mode}: the error handlers run once for a route, and can throw from callbacks too`, async (t) => {
    const { site, browser } = await start(t, { plain });
    const { status } = await browser.visit((req, _res) => [req.session.save(fail), req.session.save(fail)]);
    assert.deepEqual([status, site.handled, site.errors.length], [500, ["a bug"], 1]);

    site.errorHandler = (error, res) => res.req.session.save(fail);
    const finish = await browser.begin(set({ a: 2 }), "/", "POST");
    await site.browser(browser.cookies).visit(destroy);
    assert.match((await finish()).body, /a bug/);
  });

  test(`${mode}: a route that does not wait for its callback can still respond after the error page`, async (t) => {
    const { site, browser } = await start(t, { plain });
    for (const respond of [
      (res) => res.send("done"),
      (res) => res.cookie("a", "b").redirect("/"),
      (res) => res.writeHead(200).end("done"),
    ]) {
      let late;
      const { status } = await browser.visit((req, res) => {
        req.session.save(fail);
        late = () => respond(res);
      });
      late();
      await yieldTurn();
      assert.deepEqual([status, site.handled.splice(0)], [500, ["a bug"]], `${respond}`);
    }
  });

  test(`${mode}: in an outage, a save calls back with the error`, async (t) => {
    const { site, browser } = await start(t, { plain });
    site.fault = ({ line }) =>
      line.startsWith("POST") && { status: 503, type: "urn:klatch:error:x", clusterWide: true };
    const { status } = await browser.visit((req, res) => {
      req.session.a++;
      req.session.save((error) => (error ? Promise.reject(error) : res.send("done")));
    });
    assert.deepEqual([status, site.handled], [503, ["x"]]);
  });

  test(`${mode}: no later step hides a lost save`, async (t) => {
    for (const [step, want] of [
      [() => {}, 409],
      [save, 409],
      [(req) => (req.session = null), 409],
      [(req) => invoke(req.sessionStore, "touch", req.sessionID, req.session), 409],
      [(req) => assert.rejects(invoke(req.session, "reload"), { status: 409 }), 409],
      [(req) => req.res.status(401), 409],
      [destroy, 200],
    ]) {
      const { browser } = await start(t, { plain });
      let saved = false;
      const logOut = ({ session }) => (session.a &&= null);
      const finish = await browser.begin(
        inOrder(logOut, save, () => (saved = true), step),
        "/",
        "POST",
      );
      await browser.visit(login("ann"));
      assert.deepEqual([(await finish()).status, saved], [want, true], `${step}`);
    }
  });

  test(`${mode}: a lost save aborts an action's stream, but not a page's`, async (t) => {
    for (const method of ["GET", "POST"]) {
      const { browser } = await start(t, { plain });
      async function stream(req, res) {
        await invoke(res, "write", "a");
        await browser.visit(set({ a: null }));
        await inOrder(set({ b: req.session.a }), save)(req);
        res.end("b");
      }
      const result = await browser.visit(stream, "/", method).catch((error) => error);
      assert.equal(result.body ?? result.code, method === "GET" ? "ab" : "ECONNRESET");
    }
  });

  test(`${mode}: a page that loses to a login sets no cookie, whatever it has changed`, async (t) => {
    const extend = (req) => (req.session.cookie.maxAge = 2e6);
    for (const handler of [set({ a: 2 }), inOrder(set({ a: 2 }), save), inOrder(extend, save)]) {
      const { site, browser } = await start(t, { plain, session: { rolling: true, cookie: { maxAge: 1e6 } } });
      const finish = await browser.begin(handler);
      await browser.visit(login("ann", false));
      const { status, headers } = await finish();
      assert.deepEqual([status, headers["set-cookie"], site.errors], [200, undefined, []]);
      assert.deepEqual(await browser.values(), { user: "ann" });
    }
  });

  test(`${mode}: a request waits for a lock only once`, async (t) => {
    for (const [method, want] of [
      ["GET", 200],
      ["POST", 503],
    ]) {
      const { site, browser } = await start(t, { plain });
      const waited = lockOut(t, site, ({ snapshot }) => snapshot.method === "GET" && { outcome: "dropped" });
      const { status } = await browser.visit(inOrder(set({ a: 2 }), save, set({ a: 3 }), save), "/", method);
      assert.deepEqual([status, waited()], [want, 13_000]);
      t.mock.restoreAll();
    }
  });
}

test("a stream whose first save was dropped starts no session", async (t) => {
  const { site, browser } = await start(t, { lockPaths: ["/locked"] });
  const late = site.browser(browser.cookies);
  await browser.visit(login("ann"));
  site.calls = [];
  async function stream(req, res) {
    req.session.a = 2;
    await invoke(res, "write", "a");
    res.end("b");
  }
  const { body, headers } = await late.visit(stream, "/locked");
  const creations = site.calls.filter(({ line }) => line.startsWith("POST /v1/sessions"));
  assert.deepEqual([body, headers["set-cookie"], creations.length], ["ab", undefined, 1]);
});

test("a lost save is reported in a block without a session, and to a route that accepts a WebSocket", async (t) => {
  const { site, browser } = await start(t);
  const late = site.browser(browser.cookies);
  await browser.visit(login("ann", false));
  const codes = [];
  const record = (error) => codes.push(error.code);
  await late.visit((req) => site.store.withLock(req, () => (req.session.a = 2)).catch(record));
  await late.visit((req) => {
    req.headers.upgrade = "WebSocket";
    return inOrder(set({ a: 2 }), save)(req).catch(record);
  });
  assert.deepEqual(codes, ["session-replaced", "session-replaced"]);
});

test("a socket's exceptions go to onError, and those of onError to the log", async (t) => {
  for (const onError of [fail, async () => fail()]) {
    const { site, browser } = await start(t, { onError });
    const req = { url: "/", headers: { cookie: browser.cookieHeader } };
    site.middleware(req, {}, () => fail(req.session.save(fail)));
    await until(() => site.warnings.length === 2);
    assert.match(site.warnings[1], /a callback has thrown RangeError: a bug/);
  }
});

test("without Express, an exception results in a plain 500", async (t) => {
  const site = await startSite(t, node);
  const url = await listen(t, (req, res) => site.middleware(req, res, () => req.session.save(fail)));
  assert.deepEqual([(await send(url, {})).status, site.errors.length], [500, 1]);
});

test("a worker survives a lost race, but not its own bug", () => {
  const worker = `
    const store = new (require("connect-klatch").KlatchStore)({ application: "test", nodes: "${node.url}" });
    const id = crypto.randomUUID();
    store.set(id, { a: 1 }).then(async () => {
      const session = await store.get(id);
      if (process.argv[1] === "race") await store.destroy(id);
      store.set(id, Object.assign(session, { a: 2 }), (error) => {
        throw error ?? new Error("a bug");
      });
    });`;
  const run = (cause) => spawnSync(process.execPath, ["-e", worker, cause], { cwd: __dirname, encoding: "utf8" });
  const [race, bug] = [run("race"), run("bug")];
  assert.deepEqual([race.status, bug.status], [0, 1]);
  assert.match(race.stderr, /a callback has thrown KlatchError/);
});
