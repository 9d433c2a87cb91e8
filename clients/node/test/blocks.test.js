"use strict";

const assert = require("node:assert/strict");
const { AsyncResource } = require("node:async_hooks");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { MemoryStore } = require("connect-klatch");
const { inOrder, invoke, login, logout, send, set, startNode, startSite } = require("./site.js");
const { captureTimers, isLocked, untilUnlocked } = require("./locks.js");

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

/** Returns a site, a browser with a session, and a function that turns steps into a handler with one block. */
async function start(t, options) {
  const site = await startSite(t, node, { lockPaths: ["/locked"], ...options });
  site.errorHandler = (error, res) => res.status(error.status ?? 500).end(error.message);
  const browser = site.browser();
  await browser.visit(set({ count: 0 }));
  site.calls = [];
  function block(...steps) {
    return (req) => site.store.withLock(req, () => inOrder(...steps)(req));
  }
  return { site, browser, block };
}

async function increment(req) {
  const { count } = req.session;
  await sleep(2);
  req.session.count = count + 1;
}

const twiceAtOnce = (step) => (req) => Promise.all([step(req), step(req)]);
const call = (method) => (req) => invoke(req.session, method);
const assertLocked = async (req) => assert.ok(await isLocked(node, req.sessionID), "the session is not locked");
const assertUnlocked = (req) => untilUnlocked(node, req.sessionID);
const mustNotRun = () => assert.fail("the block has run");

async function succeeds(response) {
  const { status, body } = await response;
  assert.equal(status, 200, body);
}

test("blocks on two servers lose no update, unlike the same code without them", async (t) => {
  for (const locks of [true, false]) {
    const servers = [await start(t), await start(t)];
    const { browser } = servers[0];
    const requests = [];
    for (let i = 0; i < 6; i++) {
      const { site, block } = servers[i % 2];
      requests.push(await site.browser(browser.cookies).begin(locks ? block(increment) : increment));
    }
    await Promise.all(requests.map((finish) => succeeds(finish())));
    assert.deepEqual(await browser.values(), { count: locks ? 6 : 1 });
  }
});

test("a block returns its result, and costs a lock and a save", async (t) => {
  const { site, browser } = await start(t);
  const { body } = await browser.visit(async (req, res) =>
    res.json(await site.store.withLock(req, () => ++req.session.count)),
  );
  const lines = site.calls.map(({ line }) => line.replace("passive=true&", ""));
  assert.deepEqual(
    [body, lines],
    ["1", ["GET /v1/session", "POST /v1/session/lock", "POST /v1/session/save?release=true"]],
  );
  assert.equal(await new MemoryStore().withLock({}, () => 7), 7);
});

for (const path of ["/", "/locked"]) {
  const afterwards = path === "/" ? assertUnlocked : assertLocked;

  test(`blocks nest, take turns, and keep the lock to their end (${path})`, async (t) => {
    const { site, browser, block } = await start(t);
    const one = block(increment, assertLocked);
    const throwing = block(increment, () => Promise.reject(new RangeError()));
    async function throughStore(req) {
      const copy = await site.store.get(req.sessionID);
      copy.count++;
      await site.store.set(req.sessionID, copy);
      await site.store.set(req.sessionID, { ...copy, count: 2 });
    }
    for (const [name, handler, count] of [
      ["empty", block(), 0],
      ["in a row", inOrder(increment, one, block(), increment, one), 4],
      ["nested", block(increment, block(one), assertLocked, increment), 3],
      ["concurrent", twiceAtOnce(one), 2],
      ["concurrent and nested", twiceAtOnce(block(twiceAtOnce(one))), 4],
      ["nested without await", block((req) => void one(req)), 1],
      [
        "outliving its parent",
        inOrder(
          block((req) => void (req.late = AsyncResource.bind(one))),
          (req) => Promise.all([req.late(req), one(req)]),
        ),
        2,
      ],
      ["throwing", (req) => assert.rejects(throwing(req), RangeError), 1],
      ["save", block(increment, call("save"), assertLocked, increment), 2],
      ["reload", block(increment, call("reload"), assertLocked, increment), 1],
      ["store.set", block(throughStore, assertLocked), 2],
    ]) {
      await t.test(name, async () => {
        await browser.visit(set({ count: 0 }));
        await succeeds(browser.visit(inOrder(handler, afterwards), path));
        assert.deepEqual(await browser.values(), { count });
      });
    }
  });

  test(`a block is independent of the response (${path})`, async (t) => {
    const { browser, block } = await start(t);
    const respond = (req) => new Promise((sent) => req.res.end(sent));
    const stream = (type) => (req) => void req.res.type(type).write("a");
    const one = block(assertLocked, increment);
    for (const [name, handler] of Object.entries({
      "responds and goes on": block(increment, respond, assertLocked, increment),
      "responds last": block(increment, increment, (req) => void req.res.send()),
      "after the response": inOrder(increment, respond, one),
      "during its save": inOrder(increment, (req) => void req.res.send(), one),
      "overtaken by it": inOrder(increment, (req) => Promise.all([one(req), respond(req)])),
      "in a page": inOrder(increment, stream("html"), one, respond),
      "in an event stream": inOrder(
        increment,
        stream("text/event-stream"),
        block(increment, call("save"), assertLocked),
        assertUnlocked,
        respond,
      ),
    })) {
      await t.test(name, async () => {
        await browser.visit(set({ count: 0 }));
        let handled;
        await succeeds(browser.visit((req, _res) => (handled = inOrder(handler, assertUnlocked)(req)), path));
        await handled;
        assert.deepEqual(await browser.values(), { count: 2 });
      });
    }
  });

  test(`a block can start, regenerate and end a session (${path})`, async (t) => {
    const { site, block } = await start(t);
    const browser = site.browser();
    assert.equal((await browser.visit(block(), path)).headers["set-cookie"], undefined);
    for (const [handler, want] of [
      [block(set({ count: 0 })), { count: 0 }],
      [block(call("regenerate"), set({ count: 1 })), { count: 1 }],
      [inOrder(call("regenerate"), block(set({ count: 2 }))), { count: 2 }],
      [block(login("ann"), block(assertLocked, increment)), { count: 3, user: "ann" }],
      [block(logout, set({ flash: "Bye" })), { flash: "Bye" }],
      [block(call("destroy")), {}],
    ]) {
      await succeeds(browser.visit(handler, path));
      assert.deepEqual(JSON.parse((await browser.visit(undefined, "/locked")).body), want);
    }
  });
}

test("earlier references to the session, and to values that are up to date, stay valid", async (t) => {
  const { site, browser } = await start(t, { session: { cookie: { maxAge: 1e6 } } });
  await browser.visit(set({ cart: [], tokens: { n: 1 }, gone: 1 }));
  const finish = await browser.begin(async (req) => {
    const { session } = req;
    const { cart, tokens } = session;
    await site.store.withLock(req, () => cart.push(tokens.n, session.tokens.n++, session.cookie.originalMaxAge > 1e6));
    session.count++;
  });
  await browser.visit(inOrder(set({ tokens: { n: 2 }, gone: undefined }), (req) => (req.session.cookie.maxAge = 1e7)));
  await succeeds(finish());
  assert.deepEqual(await browser.values(), { count: 1, cart: [1, 2, true], tokens: { n: 3 } });
});

test("a stamped POST that loads the session during another's block succeeds", async (t) => {
  const { browser, block } = await start(t);
  const now = Date.now();
  const stampAndRead = (ms) => inOrder(set({ stamp: now + ms }), (req) => req.session.count);
  let finishSecond;
  async function beginSecond() {
    finishSecond = await browser.begin(inOrder(stampAndRead(2), block(increment)), "/", "POST");
  }
  await succeeds(browser.visit(inOrder(stampAndRead(1), block(beginSecond, increment)), "/", "POST"));
  await succeeds(finishSecond());
  assert.deepEqual(await browser.values(), { count: 2, stamp: now + 1 });
});

test("a block has saved earlier changes, or else released the lock, in one call when it resolves", async (t) => {
  for (const [earlier, last] of [
    [{ stamp: 1 }, "POST /v1/session/save"],
    [{}, "DELETE /v1/session/lock"],
  ]) {
    const { site, browser, block } = await start(t);
    function assertCalls() {
      const lines = site.calls.map(({ line }) => line.split("?")[0]);
      assert.deepEqual(lines, ["GET /v1/session", "POST /v1/session/lock", last]);
    }
    await succeeds(browser.visit(inOrder(set(earlier), block(), assertCalls, assertUnlocked)));
    assert.deepEqual(await browser.values(), { count: 0, ...earlier });
  }
});

test("earlier changes to an outdated session are validated first", async (t) => {
  const derive = (req) => (req.session.derived = req.session.count);
  for (const [method, earlier, rivalLocks, status, want] of [
    ["POST", set({ stamp: 1 }), false, 200, { count: 2, stamp: 1 }],
    ["GET", derive, false, 200, { count: 2 }],
    ["POST", derive, false, 200, { count: 1, derived: 0 }],
    ["POST", derive, true, 409, { count: 1 }],
  ]) {
    const { browser, block } = await start(t);
    const finish = await browser.begin(inOrder(earlier, block(increment)), "/", method);
    await browser.visit(rivalLocks ? block(increment) : increment);
    assert.deepEqual([(await finish()).status, await browser.values()], [status, want]);
    await succeeds(browser.visit(assertUnlocked));
  }
});

test("earlier changes to an outdated session are saved with the block", async (t) => {
  const { browser, block } = await start(t);
  await browser.visit(set({ old: 1, cart: [], flash: [] }));
  const other = { count: 1, stamp: 1, flash: ["hello"] };
  let cart;
  function change({ session }) {
    cart = session.cart;
    cart.push(1);
    delete session.old;
  }
  async function inside() {
    assert.deepEqual(await browser.values(), { ...other, old: 1, cart: [] });
    cart.push(2);
  }
  const handler = inOrder(set({ stamp: 2, flash: [] }), change, block(inside, increment));
  const finish = await browser.begin(handler, "/", "POST");
  await browser.visit(set(other));
  await succeeds(finish());
  assert.deepEqual(await browser.values(), { count: 2, stamp: 2, flash: ["hello"], cart: [1, 2] });
});

test("a change that the request makes during the wait for the lock is kept", async (t) => {
  const change = set({ meanwhile: 1 });
  for (const count of [0, 5]) {
    for (const [meanwhile, want] of [
      [change, { count: count + 1 }],
      [inOrder(change, call("save")), { count: count + 1 }],
      [inOrder(call("regenerate"), set({ count: 10 }), change), { count: 11 }],
    ]) {
      const { browser, block } = await start(t);
      const finish = await browser.begin((req) => Promise.all([block(assertLocked, increment)(req), meanwhile(req)]));
      await browser.visit(set({ count }));
      await succeeds(finish());
      assert.deepEqual(await browser.values(), { ...want, meanwhile: 1 });
    }
  }
});

test("a block does not run where it cannot lock", async (t) => {
  for (const [other, own, code] of [
    [call("destroy"), inOrder(), "session-gone"],
    [login("bob"), inOrder(), "session-replaced"],
    [inOrder(), call("destroy"), "session-gone"],
  ]) {
    const { browser, block } = await start(t);
    const finish = await browser.begin(
      inOrder(own, (req) => assert.rejects(block(mustNotRun)(req), { status: 409, code })),
    );
    await browser.visit(other);
    await succeeds(finish());
  }
  const { browser, block } = await start(t, { plain: true });
  assert.match((await browser.visit(block(mustNotRun))).body, /withLock needs .* store.middleware/);
});

test("a block does not undo a logout in place", async (t) => {
  const { browser, block } = await start(t);
  await browser.visit(login("cy"));
  const finish = await browser.begin(block((req) => login(req.user)(req)));
  await browser.visit((req) => delete req.session.passport);
  assert.deepEqual([(await finish()).status, (await browser.values()).user], [409, undefined]);
});

test("the changes of a block that has lost its lock are never saved", async (t) => {
  const { site, browser, block } = await start(t);
  const limits = captureTimers(t, 300_000);
  function releaseBehindItsBack(req) {
    const headers = { "Klatch-Session": req.sessionID, "Klatch-Lock": site.calls.at(-1).headers["klatch-lock"] };
    return send(`${node.url}/v1/session/lock`, { method: "DELETE", headers });
  }
  for (const lose of [() => limits.at(-1)(), inOrder(call("reload"), releaseBehindItsBack)]) {
    const fails = (step) => (req) => assert.rejects(step(req), { code: "lock-lost" });
    await succeeds(
      browser.visit(
        inOrder(fails(block(lose, assertUnlocked, set({ lost: 1 }))), fails(call("save")), block(increment)),
      ),
    );
  }
  assert.deepEqual(await browser.values(), { count: 2 });
});

test("a nested block that has lost its context fails, instead of waiting forever", async (t) => {
  const { browser, block } = await start(t);
  const waits = captureTimers(t, 13_000);
  const fromPool = AsyncResource.bind(block(mustNotRun));
  const { status, body } = await browser.visit(block((req) => Promise.all([fromPool(req), waits.at(-1)()])));
  assert.equal(status, 503);
  assert.match(body, /lost its asynchronous context/);
});
