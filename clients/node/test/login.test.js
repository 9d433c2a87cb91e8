"use strict";

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { captureTimers } = require("./locks.js");
const { copyToNewId, inOrder, invoke, login, logout, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

test("Passport's users can be listed and logged out", async (t) => {
  const site = await startSite(t, node);
  for (const [user, name] of [
    ["a/b ü", "a/b ü"],
    [7, 7],
    [{ id: 8, name: "Ann" }, "8"],
  ]) {
    const [phone, laptop] = [site.browser(), site.browser()];
    await phone.visit(login(user));
    await laptop.visit(login(user));
    assert.equal((await site.store.sessionsOf(name)).length, 2);

    const thief = site.browser(laptop.cookies);
    await laptop.visit((req) => site.store.logoutOthers(req));
    assert.deepEqual([await laptop.values(), await phone.values(), await thief.values()], [{ user }, {}, {}]);
    await site.store.logoutEverywhere(name);
    assert.deepEqual(await laptop.values(), {});
  }
});

test("Passport's logout only deletes the session, and starts a guest's", async (t) => {
  for (const plain of [false, true]) {
    const site = await startSite(t, node, { plain });
    const browser = site.browser();
    await browser.visit(inOrder(login("ann"), set({ cart: 1 })));
    const thief = site.browser(browser.cookies);
    site.calls.length = 0;
    await browser.visit(logout, "/", "POST");
    const writes = site.calls.map(({ line }) => line.split("?")[0]).filter((line) => !line.startsWith("GET"));
    assert.deepEqual(writes.slice(0, 2), ["DELETE /v1/session", "POST /v1/sessions"]);
    assert.deepEqual([await browser.values(), await thief.values()], [{}, {}]);
  }
});

test("a save that only looks like Passport's logout keeps the session, or fails the request", async (t) => {
  function logOutInPlace(req) {
    req.user = null;
    delete req.session.passport.user;
    return invoke(req.session, "save");
  }
  const outage = { status: 503, type: "urn:klatch:error:store-unavailable", clusterWide: true };
  for (const plain of [false, true]) {
    const site = await startSite(t, node, { plain });
    const browser = site.browser();
    await browser.visit(inOrder(login("ann"), set({ cart: 1 })));
    site.fault = ({ line }) => (line.startsWith("GET") ? undefined : outage);
    assert.equal((await browser.visit(logOutInPlace, "/", "POST")).status, 503);
    site.fault = () => {};
    assert.equal((await browser.visit(logOutInPlace, "/", "POST")).status, 200);
    assert.deepEqual(await browser.values(), { cart: 1 });
  }
});

test("a user whose name the API refuses can be logged out", async (t) => {
  const site = await startSite(t, node);
  for (const user of ["a".repeat(300), "..", "/", "a\ud83d"]) {
    const browser = site.browser();
    await browser.visit(login(user));
    assert.deepEqual(await browser.values(), { user });
    await site.store.logoutEverywhere(user);
    assert.deepEqual(await browser.values(), {});
  }
});

test("a full session names its largest values, and can log in, shrink and log out", async (t) => {
  const site = await startSite(t, node);
  site.errorHandler = (error, res) => res.status(500).end(error.cause.message);
  const browser = site.browser();
  const save = (values) => browser.visit((req, res) => set(values)(req) && res.end());
  let size = 2 ** 22 - 256;
  for (let step = 128; step >= 16; step /= 2) {
    const { status } = await save({ rows: "x".repeat(size + step) });
    if (status === 200) size += step;
  }
  assert.match((await save({ more: "x".repeat(20) })).body, /largest attributes: "rows"/);

  await browser.visit(login("ann"));
  await save({ rows: "x".repeat(size - 1) });
  const { user, rows } = await browser.values();
  assert.deepEqual([user, rows.length], ["ann", size - 1]);
  await browser.visit(logout);
  assert.deepEqual(await browser.values(), {});
});

test("a user that cannot be named logs in, with one warning", async (t) => {
  for (const [user, options] of [[{ mail: "ann" }], ["ann", { user: (s) => s.no.id }]]) {
    const site = await startSite(t, node, options);
    const browser = site.browser();
    for (const step of [login(user), login(user)]) await browser.visit(step);
    assert.deepEqual(await browser.values(), { user });
    assert.equal(site.warnings.filter((text) => text.includes("the option user")).length, 1);
  }
});

test("without the middleware, a login keeps its ID and its object, with one warning", async (t) => {
  const site = await startSite(t, node, { plain: true, user: (session) => session.userId });
  const browser = site.browser();
  let id;
  for (const userId of ["first", "second"]) {
    await browser.visit(set({ cart: 1 }));
    await browser.visit(async ({ session, sessionID }) => {
      id = sessionID;
      session.userId = userId;
      await invoke(session, "save");
      session.needsOtp = true;
    });
    assert.deepEqual(await browser.values(), { cart: 1, userId, needsOtp: true });
    await invoke(site.store, "destroy", id);
    assert.deepEqual(await browser.values(), {});
  }
  assert.equal(site.warnings.filter((text) => text.includes("fixation")).length, 1);
});

test("a request that has lost its lock can log out", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/locked"] });
  const browser = site.browser();
  await browser.visit(login("slow"));
  const limits = captureTimers(t, 300_000);
  const { status } = await browser.visit(
    inOrder(() => limits[0](), logout),
    "/locked",
  );
  assert.deepEqual([status, await browser.values(), await site.store.sessionsOf("slow")], [200, {}, []]);
});

test("a thief who has filled the session cannot keep a logout out", async (t) => {
  const small = await startNode("--session.max-bytes=4096");
  t.after(small.stop);
  const browser = (await startSite(t, small)).browser();
  await browser.visit(inOrder(login("ann"), set({ rows: "x".repeat(3_000) })));
  await browser.visit(inOrder(set({ passport: undefined, farewell: "x".repeat(2_000) })));
  assert.equal((await browser.values()).user, undefined);
});

test("on a locked path, a replaced cookie has no session, but can log in", async (t) => {
  const site = await startSite(t, node, { lockPaths: ["/"] });
  const browser = site.browser();
  for (const state of ["guest", "user"]) {
    await browser.visit(set({ balance: 1 }));
    const late = site.browser(browser.cookies);
    await browser.visit(login("spender"));
    assert.deepEqual(await late.values(), {}, state);
    await late.visit(login("spender"));
    // A guest's balance moves to the cookie that is used, so it still exists once.
    assert.deepEqual(await late.values(), { user: "spender", ...(state === "guest" && { balance: 1 }) }, state);
    await late.visit(set({ balance: 0 }));
    assert.equal((await browser.values()).balance, state === "guest" ? undefined : 1, state);
  }
});

test("a logout in place keeps the values", async (t) => {
  const site = await startSite(t, node, { user: (session) => session.userId });
  const browser = site.browser();
  await browser.visit(set({ cart: 1, userId: "plain" }));
  await browser.visit(set({ userId: null }));
  assert.deepEqual(await browser.values(), { cart: 1, userId: null });
  assert.deepEqual(await site.store.sessionsOf("plain"), []);
});

for (const keep of [true, false]) {
  test(`requests that overlap a login leave its cookie alone (keepSessionInfo: ${keep})`, async (t) => {
    const session = { rolling: true, saveUninitialized: true, cookie: { maxAge: 1_000_000 } };
    const site = await startSite(t, node, { session });
    const browser = site.browser();
    await browser.visit(set({ cart: 1 }));
    const late = site.browser(browser.cookies);
    const reader = await browser.begin();
    const writer = await browser.begin(set({ after: 1 }), "/", "POST");
    const slowLogin = await browser.begin(login("ann", keep));
    await browser.visit(set({ during: 1 }));
    await slowLogin();
    const later = Date.now() + 20_000; // the cookie is due for renewal
    t.mock.method(Date, "now", () => later);

    for (const [request, want] of [
      [writer, 409], // Passport has read that nobody is logged in
      [reader, 200],
      [() => late.visit(), 200],
    ]) {
      const { status, headers } = await request();
      assert.deepEqual([status, headers["set-cookie"]], [want, undefined]);
    }
    assert.deepEqual(await browser.values(), { user: "ann", ...(keep && { cart: 1 }) });
  });
}

test("rolling renews the cookie after a hundredth of its lifetime, or if that changes", async (t) => {
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() });
  const site = await startSite(t, node, { session: { rolling: true, cookie: { maxAge: 1_000_000 } } });
  const browser = site.browser();
  for (const [handler, want] of [
    [set({ a: 1 }), ["connect.sid", "connect.sid.v"]],
    [set({ a: 2 }), ["connect.sid.v"]],
    [undefined, ["connect.sid", "connect.sid.v"]],
    [undefined, undefined],
    [set({ a: 3 }), ["connect.sid", "connect.sid.v"]],
    [(req) => (req.session.cookie.maxAge = 2_000_000), ["connect.sid", "connect.sid.v"]],
  ]) {
    const { headers } = await browser.visit(handler);
    const names = headers["set-cookie"]?.map((cookie) => cookie.split("=")[0]);
    assert.deepEqual(names, want);
    t.mock.timers.tick(6_000);
  }
});

for (const [name, end] of Object.entries({
  logout,
  destroy: (req) => void req.session.destroy(),
  regenerate: (req) => invoke(req.session, "regenerate"),
  unset: (req) => (req.session = null),
})) {
  test(`a slow request does not undo ${name}`, async (t) => {
    const site = await startSite(t, node, { session: { unset: "destroy" } });
    const browser = site.browser();
    await browser.visit(login(name));
    const thief = site.browser(browser.cookies);
    const slow = [await browser.begin(set({ a: 1 }), "/", "POST"), await browser.begin(copyToNewId)];
    const again = await browser.begin(end);
    assert.equal((await browser.visit(end)).status, 200);
    for (const finish of slow) assert.equal((await finish()).status, 409);
    assert.equal((await again()).status, 200);
    assert.deepEqual([await browser.values(), await thief.values(), await site.store.sessionsOf(name)], [{}, {}, []]);
  });
}

test("a slow request does not undo the logout of a user that klatch does not know", async (t) => {
  const site = await startSite(t, node);
  const destroy = (req) => invoke(req.session, "destroy");
  const count = (req) => req.session.account.visits++;
  for (const end of [destroy, set({ account: null }), set({ account: undefined })]) {
    for (const step of end === destroy ? [count, copyToNewId] : [count]) {
      const browser = site.browser();
      await browser.visit(set({ account: { name: "ann", visits: 0 } }));
      assert.equal((await browser.visit(step)).status, 200);
      const slow = await browser.begin(step, "/", "POST");
      await browser.visit(end);
      assert.equal((await slow()).status, 409);
      assert.ok(!(await browser.values()).account);
    }
  }
});

test("regenerate ends the session even if the new one cannot be saved", async (t) => {
  for (const plain of [false, true]) {
    const site = await startSite(t, node, { plain });
    site.fault = ({ body }) => body.includes("refused") && 507;
    for (const value of ["refused", 1n]) {
      const browser = site.browser();
      await browser.visit(set({ userId: 1 }));
      const thief = site.browser(browser.cookies);
      await browser.visit(async (req, res) => {
        await invoke(req.session, "regenerate");
        req.session.value = value;
        res.end();
      });
      assert.deepEqual(await thief.values(), {});
    }
  }
});

test("regenerate ends the session even after the response", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(login("late"));
  let session;
  await browser.visit((req) => (session = req.session));
  await invoke(session, "regenerate");
  assert.deepEqual(await browser.values(), {});
});

test("a password change can log out everywhere and log in again", async (t) => {
  const site = await startSite(t, node);
  const browser = site.browser();
  for (const step of [set({ cart: 1 }), login("bob"), copyToNewId]) await browser.visit(step);
  await browser.visit(async (req) => {
    await site.store.logoutEverywhere("bob");
    await login("bob")(req);
  });
  assert.deepEqual(await browser.values(), { cart: 1, user: "bob" });
  await browser.visit(async (req) => {
    await logout(req);
    await site.store.logoutEverywhere("bob", req);
    await login("bob")(req);
  });
  assert.deepEqual(await browser.values(), { user: "bob" });
});

for (const plain of [false, true]) {
  test(`a flash message survives the request's own logout, and nothing else does (plain: ${plain})`, async (t) => {
    const site = await startSite(t, node, { plain });
    const user = `flash-${plain}`;
    const everywhere = (req) => site.store.logoutEverywhere(user, req);
    const thisDevice = async () => site.store.logoutSession(user, (await site.store.sessionsOf(user))[0].id);
    const flash = set({ flash: "Bye" });
    for (const [name, steps, want] of [
      ["no message", [everywhere], {}],
      ["a deletion", [everywhere, set({ role: undefined }), (req) => invoke(req.session, "save")], {}],
      ["everywhere", [set({ before: 1 }), everywhere, flash], { flash: "Bye" }],
      ["this device", [thisDevice, flash], { flash: "Bye" }],
      ["explicit save", [everywhere, flash, (req) => invoke(req.session, "save")], { flash: "Bye" }],
      ["Passport's logout", [everywhere, logout, flash], { flash: "Bye" }],
    ]) {
      const browser = site.browser();
      await browser.visit(inOrder(login(user), set({ role: "admin" })));
      const thief = site.browser(browser.cookies);
      const { status } = await browser.visit(inOrder(...steps));
      assert.deepEqual([status, await browser.values(), await thief.values()], [200, want, {}], name);
    }

    const browser = site.browser();
    await browser.visit(login(user));
    await browser.visit(inOrder(everywhere, (req) => (req.session.passport.seen = 1)));
    assert.deepEqual(await browser.values(), {});
    assert.match(site.warnings.join(), /dropped, because the request has logged it out/);
  });
}

test("reusing a deleted ID fails with the cause, the time and the remedy", async (t) => {
  const site = await startSite(t, node, { session: { genid: () => "chosen" } });
  const explanation = /keep logouts final.*eleven minutes.*Redis port/;
  for (const n of [1, 2]) await site.store.set("chosen", { n });
  await site.store.destroy("chosen");
  await assert.rejects(site.store.set("chosen", { n: 3 }), { status: 409, message: explanation });
  assert.match((await site.browser().visit(set({ n: 4 }))).body, explanation);
});

test("a request that has ended its own session through the store can log in again", async (t) => {
  for (const plain of [false, true]) {
    const { store, browser } = await startSite(t, node, { plain });
    const user = `single-${plain}`;
    const publicId = async () => (await store.sessionsOf(user))[0].id;
    for (const end of [
      (req) => invoke(store, "destroy", req.sessionID),
      async () => invoke(store, "destroy", await publicId()),
      async () => store.logoutSession(user, await publicId()),
      () => store.logoutEverywhere(user),
    ]) {
      const own = browser();
      await own.visit(login(user));
      const other = await browser(own.cookies).begin(set({ a: 1 }));
      const { status } = await own.visit((req) => end(req).then(() => login(user)(req)));
      await other();
      assert.deepEqual([status, await own.values()], [200, { user }], `${end}`);
      await own.visit(logout);
    }

    const own = browser();
    await own.visit(login(user));
    const revoke = await own.begin((req) => store.logoutEverywhere(user).then(() => login(user)(req)));
    const thief = await browser(own.cookies).begin(login(user));
    assert.deepEqual([(await revoke()).status, (await thief()).status], [200, 409]);
  }
});

test("a change of user ends the old session, and its cookie starts no new one", async (t) => {
  const site = await startSite(t, node, { session: { saveUninitialized: true } });
  const browser = site.browser();
  await browser.visit(login("first"));
  const late = site.browser(browser.cookies);
  await browser.visit(login("second"));
  const { body, headers } = await late.visit();
  assert.deepEqual([body, headers["set-cookie"]], ["{}", undefined]);
  assert.equal((await late.visit(set({ a: 1 }), "/", "POST")).status, 409);
  assert.deepEqual([await browser.values(), await site.store.sessionsOf("first")], [{ user: "second" }, []]);
});

test("the limit per user refuses another browser, but not a repeated login", async (t) => {
  const limited = await startNode("--session.per-user=1", "--session.over-limit=refuse");
  t.after(limited.stop);
  const site = await startSite(t, limited);
  const [browser, other] = [site.browser(), site.browser()];
  await browser.visit(set({ cart: 1 }));
  await site.browser(browser.cookies).visit(login("ann")); // the response is lost
  await browser.visit(login("ann"));
  await other.visit(set({ cart: 2 }));
  assert.equal((await other.visit(login("ann"))).status, 409);
  assert.deepEqual([await browser.values(), await other.values()], [{ user: "ann" }, { cart: 2 }]);
});
