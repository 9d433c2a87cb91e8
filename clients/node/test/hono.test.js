"use strict";

// Runs the code of docs/frameworks/hono.md. Each control removes one precaution from that code, and shows the fault.

const assert = require("node:assert/strict");
const { randomBytes, randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const path = require("node:path");
const { after, before, test } = require("node:test");
const { setImmediate } = require("node:timers/promises");
const { pathToFileURL } = require("node:url");
const { listen, startNode } = require("./site.js");

const page = readFileSync(path.join(__dirname, "../../../docs/frameworks/hono.md"), "utf8");
const [middleware, usage, library] = [...page.matchAll(/```js\n(.*?)```/gs)].map((match) => match[1]);

// Most tests hold one POST while they send another, which would wait for its turn.
let node, nodeWithTurns;
before(async () => ([node, nodeWithTurns] = await Promise.all([startNode("--session.turns=off"), startNode()])));
after(() => [node, nodeWithTurns].forEach((each) => each.stop()));

/** Returns a URL from which `import` loads a fresh copy of the code. */
const moduleUrl = (code) => `data:text/javascript,${encodeURIComponent(`${code}// ${randomUUID()}`)}`;

/** Starts the page's application, and returns a browser. `edit` has the arguments for a replacement in session.js. */
async function start(t, { edit, url = node.url } = {}) {
  t.mock.method(console, "error", () => {});
  t.mock.method(console, "warn", () => {});
  process.env.KLATCH_URL = url;
  const code = middleware
    .replace('"hono"', `"${pathToFileURL(require.resolve("hono"))}"`)
    .replace("./session.js", moduleUrl(edit ? library.replace(...edit) : library));
  const { app } = await import(moduleUrl(code));
  app.all("/", async (c) => c.json((await c.env.handler(c.var.session)) ?? null));
  return new Browser(app);
}

class Browser {
  constructor(app, cookie = "") {
    this.app = app;
    this.cookie = cookie;
  }

  copy() {
    return new Browser(this.app, this.cookie);
  }

  /** Runs handler in a request, and returns the status. */
  async visit(handler, method = "POST") {
    const response = await this.app.request("/", { method, headers: { Cookie: `a=b; ${this.cookie}` } }, { handler });
    this.cookie = response.headers.get("Set-Cookie")?.split(";")[0] ?? this.cookie;
    return response.status;
  }

  /** Runs the request `fast` after `slow` has loaded its session, and returns the status of `slow`. */
  overlap(fast, slow, method) {
    return this.visit(async (session) => {
      assert.equal(await this.visit(fast), 200);
      await slow(session);
    }, method);
  }

  /** Returns the user, and the values of the attributes. */
  async state(...names) {
    let state;
    assert.equal(await this.visit((session) => (state = [session.user, ...names.map(session.get)]), "GET"), 200);
    return state;
  }
}

const set = (name, value) => (session) => session.set(name, value);
const add = (item) => (session) => session.set("cart", [...session.get("cart"), item]);
const login = (user) => (session) => session.login(user);
const logout = (session) => session.logout();

test("the page's handler fills a cart, logs in and logs out", async (t) => {
  const handlerOf = async (code) => (await import(moduleUrl(`export default async (session) => {${code}}`))).default;
  const browser = await start(t);
  await browser.visit(set("coupon", "X1"));
  await browser.visit(await handlerOf(usage.replace("await session.logout();", "")));
  assert.deepEqual(await browser.state("cart", "coupon", "constructor"), ["ann", ["tea"], undefined, undefined]);
  const thief = browser.copy();
  await browser.visit(await handlerOf(usage));
  assert.deepEqual([browser.cookie, await thief.state("cart")], ["klatch=", ["", undefined]]);
});

test("a guest who stores nothing gets no session", async (t) => {
  const browser = await start(t);
  assert.deepEqual([await browser.visit((session) => session.delete("flash")), browser.cookie], [200, ""]);
});

test("concurrent changes to different attributes are both kept", async (t) => {
  const browser = await start(t);
  await browser.visit(set("cart", ["é<", { 2: 1e21, 1: null }]));
  await browser.overlap(set("theme", "dark"), (session) => session.set("items", session.get("cart").push("tea")));
  assert.deepEqual(await browser.state("theme", "items"), ["", "dark", 3]);
});

test("of two additions that overlap without a turn, one is refused", async (t) => {
  async function race(edit) {
    const browser = await start(t, { edit });
    await browser.visit(set("cart", []));
    return [await browser.overlap(add("tea"), add("jam")), ...(await browser.state("cart"))];
  }
  assert.deepEqual(await race(), [409, "", ["tea"]]);
  assert.deepEqual(await race([/headers\["Klatch-Action"\].*/, ""]), [200, "", ["jam"]], "control");
});

test("parallel clicks take turns, and keep all their items", async (t) => {
  const browser = await start(t, { url: nodeWithTurns.url });
  await browser.visit(set("cart", []));
  const items = [..."abcdefghij"];
  const statuses = await Promise.all(items.map((item) => browser.copy().visit(add(item))));
  const [, cart] = await browser.state("cart");
  assert.deepEqual([new Set(statuses), cart.sort()], [new Set([200]), items]);
});

test("a POST ends its turn however it ends, and a save needs no further call for that", async (t) => {
  const browser = await start(t, { url: nodeWithTurns.url });
  await browser.visit(set("cart", []));
  const { mock } = t.mock.method(globalThis, "fetch");
  const returned = ["GET /v1/session 200", "DELETE /v1/session/turn 204"];
  for (const [handler, want] of [
    [add("tea"), ["GET /v1/session 200", "POST /v1/session/save 200"]],
    [() => {}, returned],
    [() => assert.fail("a bug"), returned],
    [set("photo", randomBytes(2 ** 21).toString("hex")), returned.toSpliced(1, 0, "POST /v1/session/save 413")],
    [login("ann"), ["GET /v1/session 200", "POST /v1/session/rotate 200"]],
    [logout, ["GET /v1/session 200", "DELETE /v1/session 204"]],
  ]) {
    mock.resetCalls();
    await browser.visit(handler);
    const got = await Array.fromAsync(mock.calls, async ({ arguments: [url, { method }], result }) =>
      [method, new URL(url).pathname, (await result).status].join(" "),
    );
    assert.deepEqual(got, want);
  }
});

test("a click that has waited for a login or a logout does not run in the new session", async (t) => {
  for (const [first, user] of [
    [login("bob"), "bob"],
    [logout, ""],
  ]) {
    const browser = await start(t, { url: nodeWithTurns.url });
    await browser.visit(login("ann"));
    const { mock } = t.mock.method(globalThis, "fetch");
    let second, seen;
    await browser.visit(async (session) => {
      second = browser.copy().visit((waited) => (seen = waited.user));
      while (!mock.calls.some((call) => call.arguments[1].headers["Klatch-Turn"] === "wait")) await setImmediate();
      await first(session);
    });
    assert.deepEqual([await second, seen, ...(await browser.state())], [200, "ann", user]);
  }
});

test("Mallory's code does not verify Ann's account", async (t) => {
  function forgot(session) {
    session.set("account", "ann");
    session.delete("verified");
  }
  const check = (session) => session.set("verified", session.get("account") === "mallory");
  async function attack(order, method, edit) {
    const browser = await start(t, { edit });
    await browser.visit(set("account", "mallory"));
    return [await browser.overlap(...order, method), ...(await browser.state("account", "verified"))];
  }
  assert.deepEqual(await attack([forgot, check], "POST"), [409, "", "ann", undefined]);
  assert.deepEqual(await attack([forgot, check], "GET"), [200, "", "ann", undefined]);
  assert.deepEqual(await attack([check, forgot], "POST"), [200, "", "ann", undefined]);
  const noSnapshot = [/change.snapshot = .*/, ""];
  assert.deepEqual(await attack([forgot, check], "POST", noSnapshot), [200, "", "ann", true], "control");
});

test("a request that has seen a guest cannot save after a login", async (t) => {
  async function attack(edit) {
    const browser = await start(t, { edit });
    await browser.visit(set("cart", []));
    const status = await browser.overlap(login("ann"), (session) => session.set("trial", !session.user));
    return [status, ...(await browser.state("trial"))];
  }
  assert.deepEqual(await attack(), [409, "ann", undefined]);
  assert.deepEqual(await attack(['this.get("_user");', ""]), [200, "ann", true], "control");
});

test("a planted cookie is not logged in", async (t) => {
  async function attack(cookie, edit) {
    const mallory = await start(t, { edit });
    await mallory.visit(set("cart", []));
    mallory.cookie = cookie ?? mallory.cookie;
    const ann = mallory.copy();
    await ann.visit(login("ann"));
    return [...(await ann.state()), ...(await mallory.state())];
  }
  for (const cookie of [undefined, `klatch=${"a".repeat(43)}`, "klatch=%0A\xff~"]) {
    assert.deepEqual(await attack(cookie), ["ann", ""], cookie);
  }
  const noRotation = ['"/session/rotate", change', '"/session/save", { ...change, keepSecret: true }'];
  assert.deepEqual(await attack(undefined, noRotation), ["ann", "ann"], "control");
});

test("a slow request does not undo a logout", async (t) => {
  const revoke = () => fetch(`${node.url}/v1/users/ann/sessions`, { method: "DELETE" });
  const renew = (session) => session.login(session.user);
  async function attack(end, slow, edit) {
    const browser = await start(t, { edit });
    await browser.visit(login("ann"));
    const thief = browser.copy();
    return [await browser.overlap(end, slow), ...(await browser.state()), ...(await thief.state())];
  }
  for (const end of [logout, revoke]) {
    assert.deepEqual(await attack(end, (session) => session.user), [200, "", ""]);
    assert.deepEqual(await attack(end, set("cart", [])), [409, "", ""]);
    assert.deepEqual(await attack(end, renew), [409, "", ""]);
    assert.deepEqual(await attack(end, renew, [/.*Klatch-Proof.*/, ""]), [200, "ann", ""], "control");
  }
});

test("neither the next user nor a guest inherits a user's values", async (t) => {
  async function farewell(session) {
    await session.logout();
    session.set("flash", "bye");
  }
  for (const [next, want] of [
    [login("bob"), ["bob", undefined, undefined]],
    [farewell, ["", undefined, "bye"]],
  ]) {
    const browser = await start(t);
    for (const step of [login("ann"), set("role", "admin"), next]) assert.equal(await browser.visit(step), 200);
    assert.deepEqual(await browser.state("role", "flash"), want);
  }
});

test("another application sees no session", async (t) => {
  async function visitBoth(header) {
    const [shop, blog] = [await start(t, { edit: header }), await start(t, { edit: header ?? ['"shop"', '"blog"'] })];
    await shop.visit(login("ann"));
    blog.cookie = shop.cookie;
    return [...(await shop.state()), ...(await blog.state())];
  }
  assert.deepEqual(await visitBoth(), ["ann", ""]);
  assert.deepEqual(await visitBoth([/"Klatch-Application".*?,/, ""]), ["ann", "ann"], "control");
});

test("a cookie from before a login has no voucher, and does not overwrite the new one", async (t) => {
  const browser = await start(t);
  await browser.visit(set("voucher", 1));
  const old = browser.copy();
  const { cookie } = old;
  await browser.visit(login("ann"));
  assert.deepEqual(await old.state("voucher"), ["", undefined]);
  assert.deepEqual([await old.visit(set("csrfToken", "x")), old.cookie], [200, cookie]);
});

test("the cookie is Secure if the browser uses HTTPS", async (t) => {
  const { app } = await start(t);
  for (const [url, headers, want] of [
    ["http://shop/", {}, false],
    ["https://shop/", {}, true],
    ["http://shop/", { "X-Forwarded-Proto": "https" }, true],
  ]) {
    const response = await app.request(url, { headers }, { handler: login("ann") });
    assert.equal(response.headers.get("Set-Cookie").includes("; Secure"), want, url);
  }
});

test("an outage gives 503, and leaves the cookie", async (t) => {
  for (const fail of [(res) => res.destroy(), (res) => res.writeHead(404).end("{}"), (res) => res.end("<html>")]) {
    const browser = await start(t, { url: await listen(t, (req, res) => fail(res)) });
    assert.deepEqual([await browser.state(), await browser.visit(login("ann"))], [[""], 503]);
    browser.cookie = "klatch=secret";
    assert.deepEqual([await browser.visit(() => {}), browser.cookie], [503, "klatch=secret"]);
  }
});
