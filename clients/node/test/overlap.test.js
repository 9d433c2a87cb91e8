"use strict";

// Pairs of requests that have both read the session before either changes it.

const assert = require("node:assert/strict");
const { after, before, test } = require("node:test");
const { Random, forEachSeed } = require("./random.js");
const { copyToNewId, inOrder, invoke, login, logout, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

const json = (value) => JSON.parse(JSON.stringify({ value })).value;
const valueAt = (object, path) => path.reduce((parent, name) => parent?.[name], object);
const destroy = (req) => invoke(req.session, "destroy");
const regenerate = (req) => invoke(req.session, "regenerate");
const save = (req) => invoke(req.session, "save");

// Each function lets both requests respond.
const orders = {
  "logout first": async (end, slow) => [await end(), await slow()],
  "logout last": async (end, slow) => [await slow(), await end()].reverse(),
  together: (end, slow) => Promise.all([end(), slow()]),
};

for (const plain of [false, true]) {
  const mode = plain ? "session({ store })" : "middleware";

  test(`${mode}: all that the later request assigns is kept, or none of it`, async (t) => {
    const site = await startSite(t, node, { plain, nodes: node.url });
    await forEachSeed(t, async (t, seed) => {
      const r = new Random(seed);
      const browser = site.browser();
      await browser.visit(set({ a: { a: 0, b: { a: 1, b: r.value() }, c: r.value() }, b: r.value(), c: 0 }));
      let want;
      let error;
      async function assign(req) {
        const paths = [["changed"]];
        req.session.changed = r.below(2 ** 32);
        for (let i = 0; i < 4; i++) {
          const path = [];
          const object = r.objectIn(req.session, path);
          const name = r.name();
          const value = json(r.flip() ? object[name] : r.value()) ?? null;
          object[name] = value;
          paths.push([...path, name]);
        }
        want = paths.map((path) => [path, json(valueAt(req.session, path))]);
        error = await save(req).catch((error) => error);
      }
      const later = await browser.begin(assign);
      await browser.visit(assign);
      const earlier = await browser.values();
      await later();
      const got = await browser.values();
      if (!error && got.changed === earlier.changed) return assert.deepEqual(got, earlier); // dropped
      if (error) return assert.deepEqual([error.code, got], ["conflict", earlier]);
      for (const [path, value] of want) assert.deepEqual(valueAt(got, path), value, `at ${path}`);
    });
  });

  test(`${mode}: a request can remove values that it has not read`, async (t) => {
    const browser = (await startSite(t, node, { plain })).browser();
    await browser.visit(set({ org: { id: 1 }, rights: {} }));
    const later = await browser.begin(({ session }) => {
      session.admin = undefined;
      session.rights = {};
      delete session.org;
      session.org = {};
      session.org.id = 3;
    });
    await browser.visit(set({ org: { id: 2, owner: true }, rights: { write: true }, admin: true }));
    await later();
    assert.deepEqual(await browser.values(), { org: { id: 3 }, rights: {} });
  });

  test(`${mode}: a login that names no user and keeps an object can be submitted twice`, async (t) => {
    const browser = (await startSite(t, node, { plain })).browser();
    const user = { nameID: "ann" };
    await browser.visit(set({ cart: { tea: 1 } }));
    const second = await browser.begin(login(user));
    await browser.visit(login(user));
    assert.equal((await second()).status, 200);
    assert.deepEqual(await browser.values(), { cart: { tea: 1 }, user });
  });

  test(`${mode}: no request undoes a logout`, async (t) => {
    const site = await startSite(t, node, { plain, nodes: node.url, session: { unset: "destroy", rolling: true } });
    await forEachSeed(t, async (t, seed) => {
      const r = new Random(seed);
      const user = `${plain}-${seed}`;
      const ends = {
        logout,
        destroy,
        regenerate,
        unset: (req) => (req.session = null),
        inPlace: (req) => delete req.session.passport,
        viaStore: (req) => invoke(req.sessionStore, "destroy", req.sessionID),
        everywhere: () => site.store.logoutEverywhere(user),
      };
      const slowSteps = {
        write: set({ a: 1, passport: { user } }),
        copyToNewId,
        login: login(user, r.flip()),
        logoutAndLogin: inOrder(logout, login(user)),
        saveAndBind: inOrder(regenerate, save, set({ passport: { user } })),
        reloadAndLogin: inOrder((req) => invoke(req.session, "reload").catch(() => {}), login(user)),
        changePassword: inOrder((req) => site.store.logoutEverywhere(user, req), login(user)),
      };
      const [end, slow, drawn] = [ends, slowSteps, orders].map((choices) => r.pick(Object.keys(choices)));
      // A request that itself logs out before the other does has ended the session that the other one names.
      const order = ["logoutAndLogin", "saveAndBind", "changePassword"].includes(slow) ? "logout first" : drawn;
      const browser = site.browser();
      await browser.visit(login(user));
      const thief = site.browser(browser.cookies);
      const [ended] = await orders[order](await browser.begin(ends[end]), await thief.begin(slowSteps[slow]));
      const users = [(await browser.values()).user, (await thief.values()).user];
      const got = [ended.status, users, await site.store.sessionsOf(user)];
      assert.deepEqual(got, [200, [undefined, undefined], []], `${end}, ${slow}, ${order}: ${JSON.stringify(got)}`);
    });
  });

  test(`${mode}: without user, regenerate does not undo a destroy`, async (t) => {
    const site = await startSite(t, node, { plain, nodes: node.url });
    for (const order of [...Object.values(orders), ...Array(19).fill(orders.together)]) {
      const browser = site.browser();
      await browser.visit(set({ userId: 1 }));
      await order(await browser.begin(destroy), await browser.begin(copyToNewId));
      assert.deepEqual(await browser.values(), {});
    }
  });

  test(`${mode}: a login can be submitted twice, or repeated after a lost response`, async (t) => {
    for (const user of [undefined, (session) => session.userId]) {
      const site = await startSite(t, node, { plain, user });
      const keepsId = set({ userId: "twice" });
      for (const step of [keepsId, inOrder(regenerate, keepsId)]) {
        const first = site.browser();
        await first.visit(set({ cart: 1 }));
        const [second, third] = [site.browser(first.cookies), site.browser(first.cookies)];
        const responses = await orders.together(await first.begin(step), await second.begin(step));
        // If the middleware has replaced the ID, there is one session, and so one cart, as on a stock store.
        const hasOneSession = user && !plain && step === keepsId;
        if (hasOneSession) {
          assert.deepEqual([await first.values(), await second.values()], Array(2).fill({ cart: 1, userId: "twice" }));
          await first.visit(set({ cart: 0 }));
          assert.equal((await second.values()).cart, 0);
        }
        for (const { status } of [...responses, await third.visit(step)]) assert.equal(status, 200);
        for (const browser of hasOneSession ? [third] : [first, second, third]) {
          assert.equal((await browser.values()).userId, "twice");
        }
      }
    }
  });

  test(`${mode}: what a slow request saves for one user does not reach the next`, async (t) => {
    const site = await startSite(t, node, { plain, user: (session) => session.userId });
    for (const order of Object.values(orders)) {
      const browser = site.browser();
      await browser.visit(set({ userId: "mallory" }));
      await order(await browser.begin(set({ userId: "victim" })), await browser.begin(set({ otpOk: true })));
      assert.deepEqual(await browser.values(), { userId: "victim" });
    }
  });

  test(`${mode}: after a change of user, neither a copy nor a deletion is saved`, async (t) => {
    const site = await startSite(t, node, { plain, user: (session) => session.userId });
    for (const step of [
      (req) => invoke(req.sessionStore, "set", req.sessionID, { ...req.session }),
      inOrder(set({ admin: undefined }), save),
    ]) {
      const browser = site.browser();
      await browser.visit(set({ userId: "copied", admin: true }));
      const slow = await browser.begin(step, "/", "POST");
      await browser.visit(set({ userId: undefined }));
      assert.deepEqual([(await slow()).status, await browser.values()], [409, { admin: true }]);
    }
  });

  test(`${mode}: an assigned object replaces another`, async (t) => {
    const site = await startSite(t, node, { plain });
    for (const initial of [{ id: 1, role: "viewer" }, undefined]) {
      const assign = (org) => (req) => {
        Object.assign(req.session, { org, orgId: org.id, role: org.role });
        req.session.nested.org = org;
      };
      const browser = site.browser();
      await browser.visit(set({ orgId: initial?.id, role: initial?.role, org: initial, nested: { org: initial } }));
      const org = { id: 3, role: "viewer" };
      const slow = await browser.begin(assign(org));
      await browser.visit(assign({ id: 2, role: "owner", billing: true }));
      await slow();
      assert.deepEqual(await browser.values(), { orgId: 3, role: "viewer", org, nested: { org } });
    }
  });

  test(`${mode}: of 20 writes to different attributes, ${plain ? "one is" : "all are"} kept`, async (t) => {
    const browser = (await startSite(t, node, { plain })).browser();
    await browser.visit(set({ shop: 1 }));
    const add = (i) => (req) => (req.session[i] = req.session.shop);
    const requests = await Promise.all(Array.from({ length: 20 }, (_, i) => browser.begin(add(i))));
    await Promise.all(requests.map((finish) => finish()));
    const { shop, ...added } = await browser.values();
    assert.equal(Object.keys(added).length, plain ? 1 : 20);
  });
}
