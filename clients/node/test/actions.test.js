"use strict";

// Overlapping POST requests of one session. The node learns what each route does, so each test has its own paths.

const assert = require("node:assert/strict");
const { AsyncResource } = require("node:async_hooks");
const http = require("node:http");
const { ALL, KLATCH, withControl } = require("./controls.js");
const { until } = require("./fake-nodes.js");
const { invoke, login, set } = require("./site.js");

const { testOn } = withControl();
const STOCK = "connect-redis";
const RETURN = "DELETE /v1/session/turn";

// The node masks a segment that looks like an ID, so the paths differ in their letters.
let paths = 0;
const newPath = () => `/route-${[...String(paths++)].map((digit) => "abcdefghij"[digit]).join("")}`;

const add = (item, name = "cart") =>
  function append(req) {
    req.session[name] = [...req.session[name], item];
  };
const waits = (site) => site.calls.filter((call) => call.headers["klatch-turn"] === "wait");
const returns = (site) => site.calls.filter((call) => call.line === RETURN);
const untilReturned = (site, count) => until(() => returns(site).filter((call) => "turn" in call).length === count);
const statuses = async (responses) => (await Promise.all(responses)).map(({ status }) => status);

async function open(start, values = { cart: [] }, settings) {
  const site = await start(settings);
  const browser = site.browser();
  await browser.visit(set(values));
  site.calls = [];
  return { site, browser, path: newPath() };
}

/**
 * Sends a POST for each handler. The first goes on only once each of the others has its session, or waits for its turn.
 * Returns the statuses.
 */
async function overlap({ site, browser, path }, [first, ...others]) {
  const waitsBefore = waits(site).length;
  const finishFirst = await browser.begin(first, path, "POST");
  let loaded = 0;
  let openGate;
  const gate = new Promise((resolve) => (openGate = resolve));
  const responses = others.map(async (handler) => {
    const finish = await browser.begin(handler, path, "POST");
    loaded++;
    await gate;
    return finish();
  });
  await until(() => loaded + waits(site).length - waitsBefore >= others.length);
  const firstResponse = finishFirst();
  openGate(firstResponse);
  return statuses([firstResponse, ...responses]);
}

/** Sends a POST, and returns its handler's arguments, and the browser's side of the request. */
function post({ site, browser, path }) {
  return new Promise((resolve) => {
    function handler(req, res, next) {
      resolve({ req, res, next, inRoute: AsyncResource.bind((step) => step()), outgoing });
    }
    const headers = { Handler: site.handlers.push(handler) - 1, Cookie: browser.cookieHeader };
    const outgoing = http.request(site.url, { method: "POST", path, headers, agent: false });
    outgoing.on("error", () => {}).end();
  });
}

testOn(KLATCH, "a canceled upload returns its turn, although its handler never ends", async (start) => {
  const { site, browser, path } = await open(start);
  let outgoing;
  await new Promise((handler) => {
    const headers = { Handler: site.handlers.push(() => new Promise(handler)) - 1, Cookie: browser.cookieHeader };
    outgoing = http.request(site.url, { method: "POST", path, headers, agent: false });
    outgoing.on("error", () => {}).write("the first part");
  });
  outgoing.destroy();
  await untilReturned(site, 1);
});

testOn(ALL, "two additions to a cart are both kept", async (start, kind) => {
  const shop = await open(start);
  for (let i = 0; i < 20; i++) assert.deepEqual(await overlap(shop, [add("tea"), add("cake")]), [200, 200]);
  assert.equal((await shop.browser.values()).cart.length, kind === STOCK ? 20 : 40);
});

testOn(KLATCH, "sessions with a custom genid take turns", async (start) => {
  const shop = await open(start, undefined, { session: { genid: newPath } });
  assert.deepEqual(await overlap(shop, [add("tea"), add("cake")]), [200, 200]);
  assert.deepEqual(await shop.browser.values(), { cart: ["tea", "cake"] });
});

testOn(ALL, "20 uploads to an unknown route are all kept", async (start, kind) => {
  const shop = await open(start);
  const uploads = Array.from({ length: 20 }, (_, i) => add(i));
  assert.deepEqual(await overlap(shop, uploads), Array(20).fill(200));
  assert.equal((await shop.browser.values()).cart.length, kind === STOCK ? 1 : 20);
});

testOn(ALL, "a double click pays once, although the browser abandons the first request", async (start, kind) => {
  const shop = await open(start, { due: true });
  let charges = 0;
  function pay(req) {
    if (req.session.due) charges++;
    req.session.due = false;
  }
  const first = await post(shop);
  first.outgoing.destroy();
  await until(() => first.req.socket.closed);
  const second = shop.browser.visit(pay, shop.path, "POST");
  await until(() => charges > 0 || waits(shop.site).length > 0);
  pay(first.req);
  first.res.end();
  assert.equal((await second).status, 200);
  assert.equal(charges, kind === STOCK ? 2 : 1);
});

testOn(KLATCH, "queries that only read stop taking turns", async (start) => {
  const shop = await open(start);
  const { site } = shop;
  await overlap(shop, Array(30).fill(undefined)); // 16 of them must wait in vain
  await untilReturned(site, 30);
  site.calls = [];
  assert.deepEqual(await overlap(shop, Array(6).fill(undefined)), Array(6).fill(200));
  assert.deepEqual([waits(site), returns(site)], [[], []]);
});

testOn(ALL, "a POST that calls its own server succeeds, and soon stops waiting for itself", async (start, kind) => {
  const { site, browser, path } = await open(start);
  const innerPath = newPath();
  async function outer(req) {
    assert.equal((await browser.visit(undefined, innerPath, "POST")).status, 200);
    add("tea")(req);
  }
  assert.equal((await browser.visit(outer, path, "POST")).status, 200);
  await browser.visit(undefined, innerPath, "POST");
  if (kind !== STOCK) await untilReturned(site, 2);
  site.calls = [];
  assert.equal((await browser.visit(outer, path, "POST")).status, 200);
  assert.deepEqual(waits(site), []);
  assert.deepEqual(await browser.values(), { cart: ["tea", "tea"] });
});

testOn(ALL, "a page that shows flash messages fails no form", async (start) => {
  const { browser, path } = await open(start, { cart: [], flash: { info: ["Welcome"] } });
  function submit(req) {
    add("tea")(req);
    req.session.flash = { info: [...(req.session.flash.info ?? []), "Added"] };
  }
  const finish = await browser.begin(submit, path, "POST");
  assert.equal((await browser.visit((req) => delete req.session.flash.info)).status, 200);
  assert.equal((await finish()).status, 200);
  const { cart, flash } = await browser.values();
  assert.deepEqual([cart, flash.info.at(-1)], [["tea"], "Added"]);
});

testOn(ALL, "a chat under `messages` loses no entry without Passport", async (start, kind) => {
  const chat = await open(start, { messages: [] }, { passport: false });
  for (let i = 0; i < 5; i++) {
    assert.deepEqual(await overlap(chat, [add("hi", "messages"), add("ho", "messages")]), [200, 200]);
  }
  assert.equal((await chat.browser.values()).messages.length, kind === STOCK ? 5 : 10);
});

testOn(KLATCH, "the last write of `messages` wins only with Passport", async (start) => {
  for (const passport of [true, false]) {
    const chat = await open(start, { messages: [] }, { passport });
    chat.site.fault = ({ headers }) => headers["klatch-turn"] === "wait" && 502;
    const got = await overlap(chat, [add("hi", "messages"), add("ho", "messages")]);
    const { messages } = await chat.browser.values();
    assert.deepEqual([...got, messages], passport ? [200, 200, ["ho"]] : [200, 409, ["hi"]]);
  }
});

testOn(KLATCH, "after a failed wait, a request goes on with its first load", async (start) => {
  for (const fault of [304, 502, { status: 503, type: "urn:klatch:error:unavailable", clusterWide: true }]) {
    const shop = await open(start);
    shop.site.fault = ({ headers }) => headers["klatch-turn"] === "wait" && fault;
    const finishFirst = await shop.browser.begin(add("tea"), shop.path, "POST");
    const query = await shop.browser.visit(undefined, shop.path, "POST");
    assert.deepEqual([query.status, query.body], [200, '{"cart":[]}']);
    const finishLast = await shop.browser.begin(add("cake"), shop.path, "POST");
    assert.deepEqual([(await finishFirst()).status, (await finishLast()).status], [200, 409]);
    assert.deepEqual(await shop.browser.values(), { cart: ["tea"] });
    assert.deepEqual([waits(shop.site).length, shop.site.store.health().failures], [2, 0]);
  }
});

testOn(KLATCH, "a failure to return a turn is ignored", async (start) => {
  const { site, browser, path } = await open(start);
  site.fault = ({ line }) => line === RETURN && 502;
  assert.equal((await browser.visit(undefined, path, "POST")).status, 200);
  await until(() => returns(site).length > 0);
  assert.equal((await browser.visit(add("tea"))).status, 200);
  assert.deepEqual([returns(site).length, site.errors, site.store.health().failures], [1, [], 0]);
});

testOn(KLATCH, "an uncontended POST makes two calls, and a page names no action", async (start) => {
  const { site, browser, path } = await open(start);
  await browser.visit(add("tea"), `${path}?secret=1`, "POST");
  await browser.visit(add("cake"), path);
  const [load, save, ...ofPage] = site.calls;
  assert.match(load.headers["klatch-action"], new RegExp(`^\\S+ POST ${path}$`));
  assert.equal(save.headers["klatch-action"], load.headers["klatch-action"]);
  assert.deepEqual([save.headers["klatch-turn"], save.turn], [`${load.turn};end`, undefined]);
  assert.deepEqual(
    ofPage.map(({ headers }) => headers["klatch-action"]),
    [undefined, undefined],
  );
});

testOn(KLATCH, "a GET names its parameters, but not their values", async (start) => {
  const { site, browser, path } = await open(start);
  await browser.visit(undefined, `${path}?add=tea&code=secret`);
  assert.match(site.calls[0].headers["klatch-turn"], new RegExp(`^none \\S+ GET ${path}\\?add&code$`));
});

testOn(KLATCH, "a long or rewritten path makes a valid header", async (start) => {
  function decode(req, res, next) {
    req.url = decodeURI(req.url);
    next();
  }
  const { site, browser } = await open(start, undefined, { before: [decode] });
  assert.equal((await browser.visit(add("tea"), `/%E8%8C%B6/${"a".repeat(300)}`, "POST")).status, 200);
  assert.equal(site.calls[0].headers["klatch-action"].split(" ")[2], "/%E8%8C%B6/".padEnd(200, "a"));
});

testOn(KLATCH, "a request keeps its turn between two saves, and across a reload", async (start) => {
  const shop = await open(start);
  async function twice(req) {
    add("tea")(req);
    await invoke(req.session, "save");
    await invoke(req.session, "reload");
    add("milk")(req);
  }
  assert.deepEqual(await overlap(shop, [twice, add("cake")]), [200, 200]);
  assert.deepEqual(await shop.browser.values(), { cart: ["tea", "milk", "cake"] });
});

testOn(["middleware"], "an unlocked POST waits for a lock path, and for a locked block", async (start) => {
  const shop = await open(start, undefined, { lockPaths: ["/checkout"] });
  const { site, browser } = shop;
  await browser.visit(add("bag"), "/checkout", "POST");
  const finishCheckout = await browser.begin(add("box"), "/checkout", "POST");
  const addition = browser.visit(add("pen"), newPath(), "POST");
  await until(() => waits(site).length > 0);
  assert.deepEqual(await statuses([finishCheckout(), addition]), [200, 200]);
  const inBlock = (item) => (req) => site.store.withLock(req, () => add(item)(req));
  assert.deepEqual(await overlap(shop, [inBlock("tea"), add("cake")]), [200, 200]);
  assert.deepEqual(await browser.values(), { cart: ["bag", "box", "pen", "tea", "cake"] });
});

testOn(ALL, "both clicks of a login succeed, and the login ends the turn", async (start) => {
  const shop = await open(start);
  assert.deepEqual(await overlap(shop, [login("ann"), login("ann")]), [200, 200]);
  assert.deepEqual(await shop.browser.values(), { cart: [], user: "ann" });
  assert.deepEqual(returns(shop.site), []);
});

for (const [name, end] of Object.entries({
  "a response without changes": ({ res }) => res.end(),
  "an error": ({ next }) => next(new Error()),
  "the start of a stream": ({ res }) => res.write("a"),
  "an error after the headers": ({ res, next }) => {
    res.write("a");
    next(new Error());
  },
  "a value that cannot be saved": ({ req, res }) => {
    req.session.big = 1n;
    res.end();
  },
  "res.destroy": ({ res }) => res.destroy(),
  "socket.destroy": ({ req }) => req.socket.destroy(),
})) {
  testOn(KLATCH, `a turn ends with ${name}`, async (start) => {
    const shop = await open(start);
    const first = await post(shop);
    const second = shop.browser.visit(add("tea"), shop.path, "POST");
    await until(() => waits(shop.site).length > 0);
    first.inRoute(() => end(first));
    assert.equal((await second).status, 200);
    assert.equal(returns(shop.site).length, 1, "the turn has only expired");
  });
}
