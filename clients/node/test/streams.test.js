"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { text } = require("node:stream/consumers");
const { after, before, test } = require("node:test");
const { createGunzip } = require("node:zlib");
const compression = require("compression");
const { set, startNode, startSite } = require("./site.js");

const EVENTS = "text/event-stream";

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

/** Runs a handler that leaves its response open. Returns that response, as the route and as the browser have it. */
async function open({ site, cookieHeader }, handler) {
  let res;
  const index = site.handlers.push((req, own) => handler(req, (res = own))) - 1;
  const headers = { Handler: index, Cookie: cookieHeader, "Accept-Encoding": "gzip" };
  const [response] = await once(http.get(site.url, { headers }), "response");
  return { res, response };
}

async function startLockedSession(t, options) {
  const site = await startSite(t, node, { lockPaths: ["/"], ...options });
  const browser = site.browser();
  await browser.visit(set({ count: 0 }));
  return { site, browser };
}

const increment = (req) => req.session.count++;

for (const [name, start] of Object.entries({
  "an event stream": (res) => res.type(EVENTS).flushHeaders(),
  "an attachment": (res) => res.attachment("report.csv"),
  "writeHead with an object": (res) => res.writeHead(200, { "content-TYPE": EVENTS }),
  "writeHead with a message": (res) => res.writeHead(200, "Fine", { "Content-Disposition": "Attachment" }),
  "writeHead with a list": (res) => res.writeHead(200, ["Vary", ["A", "B"], "Content-Type", EVENTS]),
  "writeHead with pairs": (res) => res.writeHead(200, [["Content-Type", EVENTS]]),
})) {
  for (const added of [0, 1]) {
    test(`the headers release the lock: ${name}, ${added} changes`, async (t) => {
      const { browser } = await startLockedSession(t);
      const { res, response } = await open(browser, (req, res) => {
        if (added) increment(req);
        start(res);
        res.write("a");
      });
      assert.equal((await browser.visit(increment)).status, 200);
      res.end("b");
      assert.deepEqual([await text(response), await browser.values()], ["ab", { count: added + 1 }]);
    });
  }
}

test("a stream's later change waits for the holder of the lock", async (t) => {
  const { site, browser } = await startLockedSession(t);
  const { res, response } = await open(browser, (req, res) => res.type(EVENTS).write("a"));
  const finishHolder = await browser.begin(set({ count: 1, last: "holder" }));
  await new Promise((saving) => {
    site.fault = ({ line }) => void (line.includes("/save") && saving());
    res.req.session.last = "stream";
    res.end();
  });
  assert.equal((await finishHolder()).status, 200);
  assert.deepEqual([await text(response), await browser.values()], ["a", { count: 1, last: "stream" }]);
});

test("a large page keeps the lock to its end", async (t) => {
  const { site, browser } = await startLockedSession(t);
  const { res, response } = await open(browser, (req, res) => {
    increment(req);
    res.type("html").set("Content-Disposition", "inline; filename=attachment").write("a".repeat(1_000_000));
  });
  increment(res.req);
  res.end();
  await text(response);
  assert.ok(site.calls.findLast(({ line }) => line.includes("/save")).headers["klatch-lock"]);
  assert.deepEqual(await browser.values(), { count: 2 });
});

test("noLockPaths have their session without its lock, but not under another spelling", async (t) => {
  const { site, browser } = await startLockedSession(t, { noLockPaths: ["/api/poll"] });
  const exempt = ["/api/poll", "/api/poll/7?a=1"];
  for (const path of [...exempt, "/api", "/api/polls", "/api%2Fpoll", "/API/poll"]) {
    site.calls = [];
    const { body } = await browser.visit(undefined, path);
    const locked = site.calls.some(({ line }) => line.startsWith("POST /v1/session/lock"));
    assert.deepEqual([body, locked], ['{"count":0}', !exempt.includes(path)], path);
  }
});

for (const position of ["before", "after"]) {
  for (const plain of [false, true]) {
    for (const [name, start] of Object.entries({
      write: () => {},
      writeHead: (res) => res.writeHead(200),
      flushHeaders: (res) => res.flushHeaders(),
    })) {
      test(`the first event is sent: ${name}, compression ${position} sessions (plain: ${plain})`, async (t) => {
        const site = await startSite(t, node, { plain, [position]: [compression()] });
        const { res, response } = await open(site.browser(), (req, res) => {
          res.flush(); // too early to start the response
          req.session.listening = true;
          if (plain) req.session.save();
          start(res.type(EVENTS));
          res.write("data: first\n\n");
          res.flush();
        });
        const [event] = await once(response.pipe(createGunzip()), "data");
        assert.equal(String(event), "data: first\n\n");
        assert.ok(response.headers["set-cookie"]);
        res.end();
        await once(response, "end");
      });
    }
  }
}
