"use strict";

// What a cookie can still do after a login or a `regenerate` has replaced it.

const assert = require("node:assert/strict");
const { csrfSync } = require("csrf-sync");
const lusca = require("lusca");
const { ALL, KLATCH, withControl } = require("./controls.js");
const { copyToNewId, inOrder, invoke, login, logout, send, set } = require("./site.js");

const { servers, testOn } = withControl("--session.turns=off");
const user = (session) => session.userId;
const save = (req) => invoke(req.session, "save");
const post = (browser, handler, path = "/") => browser.visit(handler, path, "POST");

// Each has a middleware that checks the token in the parameter `token`, and a function that issues a token.
const { csrfSynchronisedProtection, generateToken } = csrfSync({ getTokenFromRequest: (req) => req.query.token });
const luscaCheck = lusca.csrf();
const CSRF = {
  "csrf-sync": { check: csrfSynchronisedProtection, issue: (req) => generateToken(req) },
  lusca: {
    check: (req, res, next) => luscaCheck(Object.assign(req, { body: { _csrf: req.query.token } }), res, next),
    issue: (req) => req.csrfToken(),
  },
};

/** Loads a page with a form, and returns the form's path. */
async function loadForm(browser, { issue }) {
  const { body } = await browser.visit((req, res) => res.send(issue(req)));
  return `/?${new URLSearchParams({ token: body })}`;
}

testOn(ALL, "an old cookie has neither the role nor the voucher", async (start) => {
  const site = await start();
  for (const [before, change, after] of [
    [inOrder(login("ann"), set({ role: "admin" })), inOrder(copyToNewId, set({ role: "none" })), { role: "none" }],
    [set({ voucher: 1 }), login("ann"), { voucher: 1 }],
  ]) {
    const browser = site.browser();
    await browser.visit(before);
    const old = site.browser(browser.cookies);
    await browser.visit(change);
    assert.deepEqual([await old.values(), await browser.values()], [{}, { user: "ann", ...after }]);
  }
});

for (const saveUninitialized of [false, true]) {
  testOn(KLATCH, `late CSRF tokens are dropped silently (saveUninitialized: ${saveUninitialized})`, async (start) => {
    const session = { saveUninitialized, rolling: true, cookie: { maxAge: 60_000 } };
    const site = await start({ session });
    const browser = site.browser();
    await browser.visit(set({ cart: 1 }));
    const old = site.browser(browser.cookies);
    await browser.visit(login("ann"));
    const token = CSRF["csrf-sync"].issue;
    const stream = (req, res) => res.write(token(req)) && res.end();
    const refusal = (req, res) => res.status(403).send(token(req));
    for (const method of ["GET", "POST"]) {
      for (const handler of [() => {}, token, inOrder(token, save), stream, refusal]) {
        const { status, headers } = await old.visit(handler, "/", method);
        assert.deepEqual([status, headers["set-cookie"]], [handler === refusal ? 403 : 200, undefined], `${handler}`);
      }
    }
    const action = await post(old, set({ cart: 2 })); // must not report success for a change that is not saved
    assert.deepEqual([action.status, action.headers["set-cookie"]], [409, undefined]);
    assert.deepEqual([await browser.values(), site.errors], [{ cart: 1, user: "ann" }, []]);
  });
}

testOn(["middleware"], "a late handshake of a socket sets no cookie", async (start) => {
  const site = await start({ session: { saveUninitialized: true } });
  const browser = site.browser();
  await browser.visit();
  const cookie = browser.cookieHeader;
  await browser.visit(login("ann"));
  const headers = new Map();
  const standIn = { getHeader: headers.get.bind(headers), setHeader: headers.set.bind(headers), writeHead() {} };
  await invoke(site, "middleware", { url: "/", headers: { cookie } }, standIn);
  standIn.writeHead();
  assert.deepEqual([...headers], []);
});

testOn(ALL, "Passport's login and logout can be repeated with the old cookie", async (start) => {
  const site = await start();
  const browser = site.browser();
  await browser.visit(set({ seen: 1 }));
  for (const [step, want] of [
    [login("ann", false), { user: "ann" }],
    [logout, {}],
  ]) {
    const first = await post(site.browser(browser.cookies), step); // the browser does not get this response
    const second = await post(browser, step);
    assert.deepEqual([first.status, second.status, await browser.values()], [200, 200, want]);
  }
});

testOn(ALL, "a browser can start a session after a login that was taken back", async (start) => {
  const browser = (await start()).browser();
  await browser.visit(set({ seen: 1 }));
  await post(
    browser,
    inOrder(login("blocked"), (req) => invoke(req.session, "destroy")),
  );
  assert.deepEqual([(await post(browser, set({ cart: 1 }))).status, await browser.values()], [200, { cart: 1 }]);
});

for (const [name, csrf] of Object.entries(CSRF)) {
  for (const lockPaths of [[], ["POST /"]]) {
    const title = `a repeated login without regenerate passes ${name}, and keeps the cart (locks: [${lockPaths}])`;
    testOn(ALL, title, async (start) => {
      const site = await start({ user, lockPaths, after: [csrf.check], session: { saveUninitialized: true } });
      const browser = site.browser();
      await browser.visit(set({ cart: 1 }));
      const form = await loadForm(browser, csrf);
      const logIn = (req, res) => set({ userId: name })(req) && res.end();
      const first = await post(site.browser(browser.cookies), logIn, form); // its response is lost
      const second = await post(browser, logIn, form);
      const { cart, userId } = await browser.values();
      assert.deepEqual([first.status, second.status, cart, userId], [200, 200, 1, name]);

      const logOut = set({ userId: undefined });
      const clicks = [await post(site.browser(browser.cookies), logOut, form), await post(browser, logOut, form)];
      assert.deepEqual([...clicks.map(({ status }) => status), (await browser.values()).userId], [200, 200, undefined]);
    });
  }

  testOn(ALL, `two overlapping logins without regenerate pass ${name}`, async (start) => {
    const site = await start({ user, after: [csrf.check] });
    const browser = site.browser();
    await browser.visit(set({ cart: 1 }));
    const form = await loadForm(browser, csrf);
    const second = await browser.begin(set({ userId: "ann" }), form, "POST");
    const first = await post(site.browser(browser.cookies), set({ userId: "ann" }), form);
    assert.deepEqual([first.status, (await second()).status], [200, 200]);
    const { cart, userId } = await browser.values();
    assert.deepEqual([cart, userId], [1, "ann"]);
  });

  testOn(ALL, `after regenerate, a second click fails ${name} as on the stock store`, async (start, kind) => {
    const site = await start({ after: [csrf.check] });
    const browser = site.browser();
    const form = await loadForm(browser, csrf);
    const old = site.browser(browser.cookies);
    await post(browser, login("ann"), form);
    const { status, headers } = await post(old, login("ann"), form);
    assert.equal(status, 403);
    if (kind !== "connect-redis") assert.equal(headers["set-cookie"], undefined);
  });
}

testOn(ALL, "only the middleware keeps a planted cookie out of a login without regenerate", async (start, kind) => {
  const site = await start({ user });
  for (const before of [{ cart: 1 }, { cart: 1, userId: "mallory" }]) {
    const mallory = site.browser();
    await mallory.visit(set(before));
    const ann = site.browser(mallory.cookies);
    await post(ann, set({ userId: "ann" }));
    const loggedIn = { cart: 1, userId: "ann" };
    assert.deepEqual([await ann.values(), await mallory.values()], [loggedIn, kind === "middleware" ? {} : loggedIn]);
  }
  assert.equal(site.warnings.filter((text) => text.includes("fixation")).length, kind === "plain" ? 1 : 0);
});

testOn(["middleware"], "a route goes on with its session object after the ID has changed", async (start) => {
  const site = await start({ user, lockPaths: ["/locked"] });
  const logIn = set({ userId: "ann" });
  const otp = set({ needsOtp: true });
  const want = { cart: 1, userId: "ann", needsOtp: true };
  const block = (step) => (req) => site.store.withLock(req, () => step(req));
  const reload = (req) => invoke(req.session, "reload");
  const startSave = (req) => void req.session.save();
  async function throughVariable(req) {
    const { session, sessionID } = req;
    await inOrder(logIn, save)(req);
    assert.deepEqual([session.id === sessionID, session.id], [false, req.sessionID]);
    session.needsOtp = true;
  }
  for (const path of ["/", "/locked"]) {
    for (const [index, [steps, values]] of [
      [[throughVariable], want],
      [[reload, logIn, save, reload, otp], want],
      [[logIn, startSave, otp, save], want],
      [[logIn, block(otp)], want],
      [[block(inOrder(logIn, save, otp))], want],
      [[logIn, startSave, (req) => invoke(req.session, "destroy")], {}],
      [[logIn, startSave, (req) => invoke(req.session, "regenerate")], {}],
    ].entries()) {
      const browser = site.browser();
      await browser.visit(set({ cart: 1 }));
      const planted = site.browser(browser.cookies);
      const { status, body } = await post(browser, inOrder(...steps), path);
      const got = [status, await browser.values(), await planted.values()];
      assert.deepEqual(got, [200, values, {}], `${path} ${index} ${body}`);
      assert.equal((await site.store.sessionsOf("ann")).length >= 1, values === want, `${path} ${index}`);
      await site.store.logoutEverywhere("ann");
    }
  }
});

testOn(ALL, "a saved login without regenerate survives unsetting req.session", async (start) => {
  const browser = (await start({ user })).browser();
  await browser.visit(set({ cart: 1 }));
  await post(
    browser,
    inOrder(set({ userId: "unset" }), save, (req) => (req.session = null)),
  );
  assert.deepEqual(await browser.values(), { cart: 1, userId: "unset" });
});

testOn(["middleware"], "a login without regenerate keeps the session's timeout", async (start) => {
  const site = await start({ user, session: { cookie: { maxAge: 7_000_000 } } });
  const browser = site.browser();
  for (const values of [{ cart: 1 }, { userId: "first" }, { userId: "second" }]) await post(browser, set(values));
  const [{ id }] = await site.store.sessionsOf("second");
  const stored = await send(`${servers.node.url}/v1/sessions/${id}`, { headers: { "Klatch-Client": "test" } });
  assert.equal(JSON.parse(stored.body).idleSeconds, 7_000);
});

testOn(["middleware"], "a login without regenerate merges with the requests that began before it", async (start) => {
  const site = await start({ user });
  const browser = site.browser();
  await browser.visit(set({ cart: 1 }));
  const slowLogin = await browser.begin(set({ userId: "bob" }), "/", "POST");
  const slowChange = await browser.begin(set({ after: 1 }), "/", "POST");
  await post(browser, set({ during: 1 }));
  assert.deepEqual([(await slowLogin()).status, (await slowChange()).status], [200, 200]);
  assert.deepEqual(await browser.values(), { cart: 1, during: 1, after: 1, userId: "bob" });
});
