"use strict";

const assert = require("node:assert/strict");
const { ServerResponse } = require("node:http");
const { Readable } = require("node:stream");
const { after, before, test } = require("node:test");
const compression = require("compression");
const { invoke, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

const responses = {
  send: (res) => res.send("text"),
  redirect: (res) => res.redirect("/next"),
  file: (res) => res.sendFile(__filename, { dotfiles: "allow" }),
  pipe: (res) => Readable.from(["a", "b".repeat(100_000), "c"]).pipe(res.type("text")),
  writeHead: (res) => res.writeHead(201, { "Set-Cookie": "own=1" }).end("text"),
  flushHeaders(res) {
    res.flushHeaders();
    setImmediate(() => res.end("text"));
  },
  "ignored error": (res) => res.req.session.save(() => res.redirect("/next")),
  "save without a callback"(res) {
    res.req.session.save();
    res.end();
  },
  "second response"(res) {
    res.send("first");
    assert.ok(res.headersSent);
    assert.throws(() => res.status(404).send("second"), { code: "ERR_HTTP_HEADERS_SENT" });
  },
};

/** Starts the response unless Node.js itself has the headers, as compression 1.7 does. */
function implicitHeaders(req, res, next) {
  for (const method of ["write", "end"]) {
    const original = res[method];
    res[method] = (...args) => {
      if (!Reflect.get(ServerResponse.prototype, "headersSent", res)) res.writeHead(res.statusCode);
      return original.apply(res, args);
    };
  }
  next();
}

for (const [setup, options] of Object.entries({
  "Express 4": { express: require("express4") },
  "Express 5": {},
  "compression first": { before: [compression({ threshold: 0 })] },
  "compression last": { after: [compression({ threshold: 0 })] },
  "repeated writeHead": { after: [implicitHeaders] },
})) {
  for (const [name, respond] of Object.entries(responses)) {
    test(`the response waits for the save: ${setup}, ${name}`, async (t) => {
      const site = await startSite(t, node, options);
      const browser = site.browser();
      function count(req, res) {
        req.session.count = (req.session.count ?? 0) + 1;
        respond(res.set("Access-Control-Allow-Origin", "*"));
      }
      const unheld = await site.browser().visit((req, res) => respond(res));
      const saved = await browser.visit(count);
      assert.deepEqual([saved.status, saved.body], [unheld.status, unheld.body]);
      assert.ok(browser.cookies.has("connect.sid.v"));

      site.fault = ({ line }) => line.startsWith("POST") && 507;
      site.errorHandler = (error, res) => setImmediate(() => res.send(error.name));
      const { status, body, headers } = await browser.visit(count);
      assert.deepEqual([status, body, site.errors], [500, "KlatchError", []]);
      assert.equal(headers.location ?? headers["set-cookie"], undefined);
      assert.equal(headers["access-control-allow-origin"], "*");
      assert.deepEqual(await browser.values(), { count: 1 });
    });
  }
}

test("a plain error replaces a stream that does not end", async (t) => {
  const site = await startSite(t, node);
  site.fault = () => 507;
  const { status, body } = await site.browser().visit((req, res) => {
    req.session.a = 1;
    res.write("data: saved\n\n");
  });
  assert.deepEqual([status, body, site.errors.length], [500, "Internal Server Error\n", 1]);
});

test("an outage during the save is a 503, unless the application responds with its own error", async (t) => {
  const browser = (await startSite(t, node, { nodes: "http://127.0.0.1:1" })).browser();
  const { status, headers } = await browser.visit(set({ a: 1 }));
  assert.deepEqual([status, headers["retry-after"]], [503, "1"]);
  const own = await browser.visit((req, res) => req.session.save((error) => res.status(502).send(error.code)));
  assert.deepEqual([own.status, own.body, browser.cookies.size], [502, "unavailable", 0]);
});

test("a cookie that cannot be sent fails only its request", async (t) => {
  const site = await startSite(t, node);
  for (const respond of [responses.send, responses.pipe]) {
    const { status } = await site.browser().visit((req, res) => {
      req.session.cookie.domain = "hostile;host";
      req.session.a = 1;
      respond(res);
    });
    assert.equal(status, 500);
  }
});

test("a change during the response is saved before it ends, or aborts it", async (t) => {
  const site = await startSite(t, node);
  const browser = site.browser();
  await browser.visit(set({ count: 0 }));
  async function stream(req, res) {
    await invoke(res, "write", "a");
    req.session.count++;
    res.end("b");
  }
  assert.equal((await browser.visit(stream)).body, "ab");
  site.fault = ({ line }) => line.startsWith("POST") && 507;
  await assert.rejects(browser.visit(stream), { code: "ECONNRESET" });
  assert.deepEqual(await browser.values(), { count: 1 });
});

test("a value that JSON cannot represent fails the request", async (t) => {
  const site = await startSite(t, node, { session: { cookie: { maxAge: 60_000 } } });
  const { status, body } = await site.browser().visit((req, res) => {
    req.session.self = req.session;
    res.end();
  });
  assert.equal(status, 500);
  assert.match(body, /circular/);
});

for (const plain of [true, false]) {
  for (const method of ["save", "destroy"]) {
    test(`a response does not overtake a ${method} that has no callback (plain: ${plain})`, async (t) => {
      const site = await startSite(t, node, { plain });
      const browser = site.browser();
      if (method === "destroy") await browser.visit(set({ step: 1 }));
      const faults = [503, 503];
      site.fault = ({ line }) => (line.startsWith("GET") ? undefined : faults.pop());
      await browser.visit((req, res) => {
        req.session.step = 2;
        req.session[method]();
        res.redirect("/");
      });
      assert.deepEqual(await browser.values(), method === "save" ? { step: 2 } : {});
    });
  }
}
