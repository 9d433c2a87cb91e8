"use strict";

// What the client reports about a request, and what it does after a conflict. The nodes' own tests cover the rule.

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { RedisStore } = require("./connect-redis.mjs");
const {
  copyToNewId,
  inOrder,
  invoke,
  login,
  logout,
  send,
  set,
  startNode,
  startRedis,
  startSite,
} = require("./site.js");

let node;
let strict;
before(
  async () =>
    ([node, strict] = await Promise.all([
      startNode("--session.turns=off"),
      startNode("--session.turns=off", "--session.conflict=strict"),
    ])),
);
after(() => Promise.all([node.stop(), strict.stop()]));

const save = (req) => invoke(req.session, "save");
const reload = (req) => invoke(req.session, "reload");
const regenerate = (req) => invoke(req.session, "regenerate");
const refusedSave = (req) => assert.rejects(save(req), { code: "conflict" });
const copyAToB = ({ session }) => (session.b = session.a);

/** Runs `fast` after `slow` has loaded the session. Returns the status of `slow`, and the resulting values. */
async function overlap(site, initial, fast, slow, method = "POST") {
  const browser = site.browser();
  await browser.visit(set(initial));
  const finish = await browser.begin(slow, "/", method);
  await browser.visit(fast, "/", "POST");
  return [(await finish()).status, await browser.values()];
}

const modes = {
  middleware: startSite,
  "session({ store })": (t, node, options) => startSite(t, node, { ...options, plain: true }),
};

for (const [mode, start] of Object.entries(modes)) {
  test(`${mode}: Mallory's code does not verify Ann's account`, async (t) => {
    const check = ({ session }) => (session.verified = session.account === "mallory");
    const codes = { check, rotate: inOrder(check, copyToNewId), login: inOrder(check, login("mallory")) };
    const resets = {
      assign: [{ verified: false }, set({ verified: false })],
      delete: [{}, ({ session }) => delete session.verified],
      regenerate: [{}, regenerate],
    };
    for (const site of [await start(t, node), await start(t, strict)]) {
      for (const [resetName, [initial, reset]] of Object.entries(resets)) {
        const forgot = inOrder(reset, set({ account: "ann" }));
        for (const [codeName, code] of Object.entries(codes)) {
          for (const order of [
            [forgot, code],
            [code, forgot],
          ]) {
            const [status, { account, verified }] = await overlap(site, { account: "mallory", ...initial }, ...order);
            assert.ok(
              [200, 409].includes(status) && !(account === "ann" && verified),
              `${resetName}, ${codeName}: ${status}`,
            );
          }
        }
      }
    }
  });

  test(`${mode}: no conflict keeps a logout out`, async (t) => {
    const inPlace = ({ session }) => delete session.passport;
    async function belowErrorPage(req, res) {
      await inOrder(copyAToB, save, inPlace)(req);
      res.status(403);
    }
    const ends = [inPlace, regenerate, inOrder(copyAToB, save, inPlace), belowErrorPage, logout];
    for (const site of [await start(t, node), await start(t, strict)]) {
      for (const [i, end] of ends.entries()) {
        const [status, { user }] = await overlap(site, { a: 1, passport: { user: mode } }, set({ a: null }), end);
        const want = [end === belowErrorPage ? 403 : 200, undefined, []];
        assert.deepEqual([i, status, user, await site.store.sessionsOf(mode)], [i, ...want]);
      }
    }
  });
}

test("no conflict keeps logoutOthers out", async (t) => {
  for (const site of [await startSite(t, node), await startSite(t, strict)]) {
    const phone = site.browser();
    await phone.visit(login("robbed"));
    const end = (req) => site.store.logoutOthers(req);
    const [status] = await overlap(site, { a: 1, passport: { user: "robbed" } }, set({ a: null }), end);
    assert.deepEqual([status, await phone.values()], [200, {}]);
  }
});

test("the middleware sees each way to read an attribute", async (t) => {
  const site = await startSite(t, node, { user: (session) => session.a?.user });
  // Each row has the status if another request adds the attribute, and if it changes its value.
  for (const [read, ...want] of [
    [(session) => session.a, 409, 409],
    [(session) => "a" in session, 409, 409],
    [(session) => Object.hasOwn(session, "a"), 409, 409],
    [(session) => Object.keys(session), 409, 200],
    [(session) => Object.values(session), 409, 409],
    [(session) => JSON.stringify(session), 409, 409],
    [(session) => ({ ...session }), 409, 409],
    [(session) => Object.defineProperties({}, Object.getOwnPropertyDescriptors(session)).a, 409, 409],
    [(session) => [session.other, session.cookie, session.touch()], 200, 200],
  ]) {
    const slow = inOrder(({ session }) => read(session), set({ b: 1 }));
    const [added] = await overlap(site, { other: 1 }, set({ a: 2 }), slow);
    const [changed] = await overlap(site, { a: 1 }, set({ a: 2 }), slow);
    assert.deepEqual([added, changed], want, `${read}`);
  }
});

test("a write without effect counts, also if its save is skipped", async (t) => {
  const site = await startSite(t, node);
  const reset = inOrder(set({ role: "viewer" }), ({ session }) => delete session.admin, save, set({ org: 2 }));
  const got = await overlap(site, { role: "viewer" }, set({ role: "owner", admin: true }), reset);
  assert.deepEqual(got, [200, { role: "viewer", org: 2 }]);
});

test("a reload forgets the reads, and observes the next ones", async (t) => {
  const browser = (await startSite(t, node)).browser();
  for (const [steps, want] of [
    [[copyAToB, reload], 200],
    [[reload, copyAToB], 409],
  ]) {
    await browser.visit(set({ a: 1, c: 0 }));
    const finish = await browser.begin(
      inOrder(...steps, () => browser.visit(set({ a: 2 }), "/", "POST"), set({ c: 1 })),
      "/",
      "POST",
    );
    assert.deepEqual([(await finish()).status, (await browser.values()).a], [want, 2]);
  }
});

test("a slow page that shows the cart does not undo an addition", async (t) => {
  const site = await startSite(t, node);
  const add = ({ session }) => (session.cart.tea = 1);
  function show({ session }) {
    session.cart = session.cart || {};
    session.lastPage = "/cart";
  }
  for (const page of [show, inOrder(show, save)]) {
    assert.deepEqual(await overlap(site, { cart: {} }, add, page, "GET"), [200, { cart: { tea: 1 } }]);
  }
});

test("a dropped change is not part of the snapshot", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(set({ a: 1, b: 0 }));
  const restore = () => browser.visit(set({ a: 1, b: 0 }));
  const finish = await browser.begin(inOrder(copyAToB, save, restore, set({ c: 1 })));
  await browser.visit(set({ a: 2, b: 2 }));
  await finish();
  assert.deepEqual(await browser.values(), { a: 1, b: 1, c: 1 });
});

test("a request's second save does not merge with what followed its first", async (t) => {
  const browser = (await startSite(t, node)).browser();
  await browser.visit(set({ a: 0 }));
  const finish = await browser.begin(
    inOrder(set({ a: 1 }), save, () => browser.visit(copyAToB, "/", "POST"), set({ a: 2 })),
    "/",
    "POST",
  );
  assert.deepEqual([(await finish()).status, await browser.values()], [409, { a: 1, b: 1 }]);
});

test("a login that keeps only the cookie inherits nothing", async (t) => {
  async function keepCookie(req) {
    const { cookie } = req.session;
    await regenerate(req);
    Object.assign(req.session, { cookie, passport: { user: "ann" } });
  }
  assert.deepEqual(await overlap(await startSite(t, node), { a: 1 }, set({ b: 1 }), keepCookie), [
    200,
    { user: "ann" },
  ]);
});

const wasOverwritten = ({ warnings }) => warnings.some((text) => /cart.*overwr|overwr.*cart/.test(text));

test("a login without regenerate merges with another tab's changes", async (t) => {
  const logIn = set({ uid: "ann" });
  const lock = (req) => req.sessionStore.withLock(req, () => {});
  for (const target of [node, strict]) {
    const site = await startSite(t, target, { user: (session) => session.uid });
    for (const slow of [logIn, inOrder(logIn, save), inOrder(logIn, lock)]) {
      const got = await overlap(site, { coupon: 1 }, set({ cart: 1, coupon: undefined }), slow);
      assert.deepEqual(got, [200, { cart: 1, uid: "ann" }]);
    }
  }
});

test("where reads are not observed, a login without regenerate overwrites, as on Redis", async (t) => {
  const { client, stop } = await startRedis();
  t.after(stop);
  const control = await startSite(t, node, { plain: true, store: new RedisStore({ client }) });
  const site = await startSite(t, node, { plain: true, user: (session) => session.uid });
  for (const each of [control, site]) {
    assert.deepEqual(await overlap(each, { a: 1 }, set({ cart: 1 }), set({ uid: "ann" })), [200, { a: 1, uid: "ann" }]);
  }
  assert.ok(wasOverwritten(site), site.warnings.join("\n"));
});

for (const [mode, start] of Object.entries(modes)) {
  test(`${mode}: a logout or another user's login discards another tab's changes, and reports that`, async (t) => {
    for (const next of [{ uid: "bob" }, { uid: null }]) {
      const site = await start(t, node, { user: (session) => session.uid });
      assert.deepEqual(await overlap(site, { uid: "ann" }, set({ cart: 1 }), set(next)), [200, next]);
      // With the middleware, Bob gets a new session, and Ann's cart ends with hers.
      const endsSession = mode === "middleware" && next.uid === "bob";
      assert.equal(wasOverwritten(site), !endsSession, site.warnings.join("\n"));
    }
  });
}

test("a login's deletion of an absent attribute keeps an earlier request's value out", async (t) => {
  const site = await startSite(t, node, { user: (session) => session.uid });
  const reset = ({ session }) => delete session.otpOk;
  const logIn = inOrder(copyToNewId, set({ uid: "ann" }));
  for (const fast of [inOrder(logIn, reset), inOrder(reset, logIn)]) {
    const [, values] = await overlap(site, { a: 1 }, fast, set({ otpOk: true }));
    assert.deepEqual(values, { a: 1, uid: "ann" });
  }
});

test("a request with too many reads to name counts as having read everything", async (t) => {
  const site = await startSite(t, node);
  const initial = { a: 1, passport: { user: "reader" } };
  const read = ({ session }) => Array.from({ length: 21_000 }, (_, i) => session[i]);
  const slow = (step) => overlap(site, initial, set({ a: 2 }), inOrder(read, step));
  assert.deepEqual(await slow(set({ b: 1 })), [409, { a: 2, user: "reader" }]);
  assert.deepEqual(await slow(({ session }) => delete session.passport), [200, { a: 1 }]);
});

for (const plain of [false, true]) {
  test(`a refused hand-made logout does not look like a success (plain: ${plain})`, async (t) => {
    const browser = (await startSite(t, node, { plain })).browser();
    for (const respond of [
      (res) => res.redirect("/"),
      (res) => res.writeHead(204).end(),
      (res) => res.req.session.save(() => res.redirect("/")),
    ]) {
      await browser.visit(set({ uid: 1, notice: "hello" }));
      async function slow(req, res) {
        await browser.visit(({ session }) => delete session.notice);
        if (req.session.notice) delete req.session.uid;
        respond(res);
      }
      const { status, headers } = await browser.visit(slow, "/", "POST");
      assert.deepEqual([status, headers.location, await browser.values()], [409, undefined, { uid: 1 }], `${respond}`);
    }
  });

  test(`a dropped lifetime is saved only together with the dropped changes (plain: ${plain})`, async (t) => {
    const site = await startSite(t, node, { plain, session: { cookie: { maxAge: 1e6 } } });
    const extend = (maxAge) => (req) => (req.session.cookie.maxAge = maxAge);
    let browser;
    const restore = () => browser.visit(set({ a: 1, b: 0 }));
    for (const [steps, want] of [
      [[], 1e6],
      [[save], 1e6],
      [[save, extend(3e6), save], 1e6],
      [[save, restore, set({ c: 1 }), save], 2e6],
    ]) {
      let id;
      browser = site.browser();
      await browser.visit(inOrder(set({ a: 1, b: 0 }), (req) => (id = req.sessionID)));
      const finish = await browser.begin(inOrder(copyAToB, extend(2e6), ...steps));
      await browser.visit(set({ a: null, b: 2 }));
      const { status, headers } = await finish();
      const { cookie } = await site.store.get(id);
      const { body } = await send(`${node.url}/v1/session`, { headers: { "Klatch-Session": id } });
      const lifetimes = [cookie.originalMaxAge, JSON.parse(body).idleSeconds * 1000];
      assert.deepEqual([status, ...lifetimes.map((ms) => Math.round(ms / 1e5) * 1e5)], [200, want, want]);
      assert.equal(/connect\.sid=/.test(headers["set-cookie"]), want === 2e6);
    }
  });

  test(`a refused rotation leaves the browser its session (plain: ${plain})`, async (t) => {
    const site = await startSite(t, node, { plain });
    for (const rotate of [copyToNewId, inOrder(copyToNewId, save)]) {
      assert.deepEqual(await overlap(site, { a: 1 }, set({ a: null }), rotate), [409, { a: null }]);
    }
  });

  test(`a conflict after the headers is logged, and cuts no stream (plain: ${plain})`, async (t) => {
    for (const method of ["GET", "POST"]) {
      const site = await startSite(t, node, { plain });
      const browser = site.browser();
      await browser.visit(set({ a: 1 }));
      async function stream(req, res) {
        await invoke(res, "write", "a");
        await browser.visit(set({ a: null }));
        copyAToB(req);
        res.end("b");
      }
      const { body } = await browser.visit(stream, "/", method);
      const logged = site.errors.map(({ code }) => code);
      assert.deepEqual([body, logged, await browser.values()], ["ab", ["conflict"], { a: null }]);
    }
  });
}

// Each returns the request from which a socket takes its session.
const handshakes = {
  async WebSocket({ site, cookieHeader }) {
    const req = { url: "/", headers: { cookie: cookieHeader } };
    const standIn = { writeHead() {} };
    await invoke(site, "middleware", req, standIn);
    standIn.writeHead();
    return req;
  },
  async "long polling"(browser) {
    let request;
    const finish = await browser.begin((req) => (request = req));
    await finish();
    return request;
  },
};

for (const [name, handshake] of Object.entries(handshakes)) {
  test(`${name}: a socket keeps saving beside other requests, but undoes no removal`, async (t) => {
    const browser = (await startSite(t, node, { session: { cookie: { maxAge: 1e7 } } })).browser();
    await browser.visit(set({ a: 1, count: 0, token: 1 }));
    const req = await handshake(browser);
    const message = () => inOrder(({ session }) => (session.count += session.a), save)(req);
    for (const token of [null, 2]) {
      await browser.visit(set({ token }));
      await message();
    }
    assert.deepEqual(await browser.values(), { a: 1, count: 2, token: 2 });

    await browser.visit(set({ a: 2 }));
    await assert.rejects(message, { code: "conflict" });
    await message();
    assert.deepEqual(await browser.values(), { a: 1, count: 4, token: 1 });

    await browser.visit(set({ a: null }));
    await assert.rejects(message, { code: "conflict" });
    await assert.rejects(message, { code: "conflict" });
    await inOrder(reload, set({ count: 5 }), save)(req);
    assert.deepEqual(await browser.values(), { a: null, count: 5, token: 1 });
  });

  test(`${name}: a socket's save depends on what it has written before`, async (t) => {
    const browser = (await startSite(t, node)).browser();
    await browser.visit(set({ account: "nobody" }));
    const forgot = () => browser.visit(set({ account: "ann" }));
    await inOrder(
      set({ account: "mallory" }),
      save,
      forgot,
      set({ verified: true }),
      refusedSave,
    )(await handshake(browser));
  });
}

test("a name that klatch cannot store can be read and deleted", async (t) => {
  const site = await startSite(t, node);
  for (const name of ["", "x".repeat(300), "\ud800"]) {
    const slow = inOrder(({ session }) => session[name] ?? delete session[name], set({ b: 1 }));
    assert.deepEqual(await overlap(site, { a: 1 }, set({ a: 2 }), slow), [200, { a: 2, b: 1 }]);
  }
});

test("a save names its framework, method and route", async (t) => {
  const change = (req, res, next) => {
    req.session.n++;
    if (req.query.fail) next(new Error());
    else res.end();
  };
  const { Router } = require("express");
  const shop = Router().post("/", change).post("/items/:id", change).post("/files/*rest", change).use(change);
  for (const plain of [false, true]) {
    const site = await startSite(t, node, { plain, after: [Router().use("/shop", shop)] });
    const browser = site.browser();
    await browser.visit(set({ n: 0 }));
    for (const [path, want] of [
      ["/shop/", "/shop"],
      ["/shop/items/secret?a=1", "/shop/items/:id"],
      ["/shop/items/secret?fail=1", "/shop/items/:id"],
      ["/shop/files/a/b", "/shop/files/*rest"],
      ["/shop/other?secret", "/shop/other"],
      ["/shop/".padEnd(300, "a"), "/shop/".padEnd(200, "a")],
    ]) {
      site.calls = [];
      await browser.visit(undefined, path, "POST");
      const { framework, method, route } = JSON.parse(
        site.calls.find(({ line }) => line.includes("/save")).body,
      ).snapshot;
      assert.deepEqual([framework, method, route], ["express", "POST", want]);
    }
  }
});

test("conflicts are logged: in each minute, each text once, and at most ten", async (t) => {
  const site = await startSite(t, node);
  const add = (name) => (req) => req.session[name]++;
  const race = (name) => overlap(site, { [name]: 0 }, add(name), add(name), "GET");
  await race("cart");
  await race("cart");
  const derive = (req) => (req.session.total = req.session.cart);
  for (const method of ["GET", "POST"]) await overlap(site, { cart: 0 }, add("cart"), derive, method);
  assert.equal(site.warnings.length, 3, site.warnings.join("\n"));
  assert.match(site.warnings[0], /GET \/.*cart/);
  for (const name of "abcdefghi") await race(name);
  assert.equal(site.warnings.length, 10);

  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 60_000);
  await race("cart");
  assert.deepEqual(site.warnings.slice(10), [site.warnings[0]]);
});
