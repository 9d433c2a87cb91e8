"use strict";

const assert = require("node:assert/strict");
const { AsyncResource } = require("node:async_hooks");
const { on, once } = require("node:events");
const http = require("node:http");
const http2 = require("node:http2");
const https = require("node:https");
const net = require("node:net");
const { PassThrough, pipeline, promises } = require("node:stream");
const { text } = require("node:stream/consumers");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const tls = require("node:tls");
const { KlatchStore } = require("connect-klatch");
const express4 = require("express4");
const expressWs = require("express-ws");
const methodOverride = require("method-override");
const { WebSocket, WebSocketServer } = require("ws");
const { certificate, until } = require("./fake-nodes.js");
const { captureTimers, isLocked, untilUnlocked } = require("./locks.js");
const { invoke, listen, set, startNode, startSite } = require("./site.js");

let node;
before(async () => (node = await startNode("--session.turns=off")));
after(() => node.stop());

async function start(t, options) {
  const site = await startSite(t, node, { lockPaths: ["/"], ...options });
  const browser = site.browser();
  let id;
  await browser.visit((req) => (id = set({ count: 0 })(req).id));
  site.calls = [];
  return { site, browser, id };
}

const called = (site, line) => site.calls.some((call) => call.line === line);

function connect(t, site) {
  const socket = net.connect(new URL(site.url).port, "127.0.0.1").on("error", () => {});
  t.after(() => socket.destroy());
  return socket.resume();
}

/** Sends a request, and returns the arguments of its handler, whose part the test then plays. */
function request({ site, cookieHeader }, socket, headers = "") {
  return new Promise((resolve) => {
    function handler(req, res, next) {
      resolve({ req, res, next: AsyncResource.bind(next), inRoute: AsyncResource.bind((step) => step()), socket });
    }
    const index = site.handlers.push(handler) - 1;
    socket.write(`GET / HTTP/1.1\r\nHost: a\r\nHandler: ${index}\r\nCookie: ${cookieHeader}\r\n${headers}\r\n`);
  });
}

function disconnect({ req, socket }, how = (socket) => socket.destroy()) {
  how(socket);
  return new Promise((closed) => req.socket.on("close", closed));
}

async function serve(t, server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${server.address().port}`;
}

async function openSocket(t, url, browser) {
  const socket = new WebSocket(url, { headers: { Cookie: browser.cookieHeader } });
  t.after(() => socket.terminate());
  await once(socket, "message");
  return socket;
}

async function* endless() {
  for (;;) yield sleep(5, "a");
}

for (const [name, steps] of Object.entries({
  "an error": [({ next }) => next(new Error())],
  "no route": [({ next }) => next()],
  "an invalid status": [({ req }) => req.session.count++, ({ res }) => res.writeHead(1).end()],
  "an end that bypasses the middleware": [({ res }) => http.ServerResponse.prototype.end.call(res)],
  "res.destroy": [({ res }) => res.destroy()],
  "an exception in a callback after the headers": [
    ({ res }) => res.write("a"),
    ({ req }) => req.session.save(() => assert.fail("a bug")),
  ],
  "an error after the headers": [({ res }) => res.write("a"), ({ next }) => next(new Error())],
  "an error after the headers, outside the request's context": [
    ({ res }) => res.write("a"),
    ({ req }) => req.next(new Error()),
  ],
  "an error after the headers, for a browser that has left": [
    ({ res }) => res.write("a"),
    disconnect,
    ({ next }) => next(new Error()),
  ],
  "req.destroy": [({ req, inRoute }) => inRoute(() => req.destroy())],
  "req.destroy with an error": [({ req, inRoute }) => inRoute(() => req.destroy(new Error()))],
  "socket.destroy": [({ req, inRoute }) => inRoute(() => req.socket.destroy())],
  "a failed pipeline": [({ res }) => pipeline(new PassThrough().destroy(new Error()), res, () => {})],
  "an aborted pipe": [({ res }) => new PassThrough().pipe(res), disconnect],
  "an aborted generator": [({ res }) => pipeline(endless, res, () => {}), disconnect],
  "a generator for a browser that has left": [
    disconnect,
    ({ res, next }) => promises.pipeline(endless, res).catch(next),
  ],
  "a file for a browser that has left": [disconnect, ({ res }) => res.sendFile(__filename, { dotfiles: "allow" })],
  "an error for a browser that has left": [disconnect, ({ next }) => next(new Error())],
})) {
  test(`a lock ends with its request: ${name}`, async (t) => {
    const { site, browser, id } = await start(t);
    captureTimers(t, 30_000);
    const handler = await request(browser, connect(t, site));
    assert.ok(await isLocked(node, id));
    for (const step of steps) await step(handler);
    await untilUnlocked(node, id);
    assert.ok(called(site, "DELETE /v1/session/lock"), "the lock has only expired");
  });
}

for (const [name, steps] of Object.entries({
  "an abandoned long poll": [disconnect],
  "an abandoned stream": [({ res, inRoute }) => inRoute(() => res.write("a")), disconnect],
  "socket.destroy by other code": [({ req }) => req.socket.destroy()],
  "the server's timeout": [({ res, inRoute }) => inRoute(() => res.setTimeout(1))],
})) {
  test(`a lock is lost 30 seconds after the connection has closed: ${name}`, async (t) => {
    const { site, browser, id } = await start(t);
    const graces = captureTimers(t, 30_000);
    const handler = await request(browser, connect(t, site));
    for (const step of steps) await step(handler);
    await until(() => graces.length > 0);
    assert.ok(await isLocked(node, id));
    graces[0]();
    await untilUnlocked(node, id);
    assert.ok(called(site, "DELETE /v1/session/lock"), "the lock has only expired");
    assert.match(site.errors.join(), /released 30 seconds after/);
    handler.req.session.count++;
    await assert.rejects(invoke(handler.req.session, "save"), { code: "lock-lost" });
    assert.deepEqual(await browser.values(), { count: 0 });
  });
}

test("a running block keeps the lock that its path loses", async (t) => {
  const { site, browser, id } = await start(t);
  const graces = captureTimers(t, 30_000);
  const handler = await request(browser, connect(t, site));
  const { req } = handler;
  await site.store.withLock(req, async () => {
    await disconnect(handler);
    graces[0]();
    assert.ok(await isLocked(node, id));
    req.session.count++;
  });
  await untilUnlocked(node, id);
  req.session.count++;
  await assert.rejects(invoke(req.session, "save"), { code: "lock-lost" });
  assert.deepEqual(await browser.values(), { count: 1 });
});

for (const [name, how, headers] of [
  ["closing", (socket) => socket.end()],
  ["resetting", (socket) => socket.resetAndDestroy()],
  ["sending garbage", (socket) => socket.write("\0\r\n\r\n")],
  ["asking for an upgrade", (socket) => socket.end(), "Connection: Upgrade\r\nUpgrade: websocket\r\n"],
]) {
  test(`a visitor cannot shed a lock by ${name}`, async (t) => {
    const { site, browser, id } = await start(t);
    const handler = await request(browser, connect(t, site), headers);
    await disconnect(handler, how);
    if (name === "closing") await until(() => called(site, "PUT /v1/session/lock"));
    assert.ok(await isLocked(node, id));
    handler.req.session.count++;
    handler.res.end();
    assert.deepEqual(await browser.values(), { count: 1 });
  });
}

test("a visitor cannot shed a lock by leaving while the route writes to a TLS socket", async (t) => {
  const { site, browser, id } = await start(t);
  const { key, cert } = certificate(t, "DNS:a").tls;
  const server = https.createServer({ key, cert }, (req, res) => {
    site.middleware(req, res, () => server.emit("route", req, res, AsyncResource.bind(res.write.bind(res))));
  });
  const { port } = new URL(await serve(t, server));
  for (const how of ["end", "destroy", "resetAndDestroy"]) {
    const raw = net.connect(port, "127.0.0.1").on("error", () => {});
    const socket = tls.connect({ socket: raw, ca: cert, servername: "a" }).on("error", () => {});
    socket.resume().write(`GET / HTTP/1.1\r\nHost: a\r\nCookie: ${browser.cookieHeader}\r\n\r\n`);
    const [req, res, write] = await once(server, "route");
    (how === "end" ? socket : raw)[how]();
    await until(() => {
      write("a".repeat(100_000));
      return req.socket.closed;
    });
    assert.ok(await isLocked(node, id), how);
    res.end();
    await untilUnlocked(node, id);
  }
});

test("a visitor cannot shed a lock by pipelining a request that fails after its headers", async (t) => {
  const { site, browser, id } = await start(t);
  const socket = connect(t, site);
  const locked = await request(browser, socket);
  locked.res.write("a");
  const failing = await request(site.browser(), socket);
  failing.res.write("a");
  await disconnect(locked, () => failing.next(new Error()));
  assert.ok(await isLocked(node, id));
  locked.res.end();
  await untilUnlocked(node, id);
});

test("an error after the headers ends the lock on Express 4", async (t) => {
  const { site, browser, id } = await start(t, { express: express4 });
  captureTimers(t, 30_000);
  const { req, res } = await request(browser, connect(t, site));
  res.write("a");
  req.next(new Error());
  await untilUnlocked(node, id);
  assert.ok(called(site, "DELETE /v1/session/lock"), "the lock has only expired");
});

test("a handler that never responds loses the lock after five minutes, and cannot save", async (t) => {
  const { site, browser, id } = await start(t);
  const limits = captureTimers(t, 300_000);
  const finish = await browser.begin(set({ count: 1 }));
  limits[0]();
  await untilUnlocked(node, id);
  assert.match(site.errors.join(), /released after five minutes/);
  assert.deepEqual([(await finish()).status, await browser.values()], [409, { count: 0 }]);
});

test("a pipelined request releases its lock without ever getting the socket", async (t) => {
  const { site, browser, id } = await start(t);
  const socket = connect(t, site);
  await request(site.browser(), socket);
  (await request(browser, socket)).res.end();
  const last = await request(browser, socket);
  new PassThrough().pipe(last.res);
  await disconnect(last);
  await untilUnlocked(node, id);
});

test("HTTP/2 requests lock and release", async (t) => {
  const { site, browser, id } = await start(t);
  const server = http2.createServer((req, res) => site.middleware(req, res, () => server.emit("route", req, res)));
  const client = http2.connect(await serve(t, server));
  t.after(() => client.destroy());
  for (const ending of ["response", "cancel", "destroy", "pipe"]) {
    const stream = client.request({ cookie: browser.cookieHeader }).on("error", () => {});
    const [req, res] = await once(server, "route");
    req.session.count++;
    if (ending === "pipe" || ending === "cancel") {
      stream.close(http2.constants.NGHTTP2_CANCEL);
      await once(res, "close");
    }
    assert.ok(await isLocked(node, id), ending);
    if (ending === "pipe") new PassThrough().pipe(res);
    else if (ending === "destroy") res.destroy();
    else res.end("done");
    if (ending === "response") assert.equal(await text(stream), "done");
    await untilUnlocked(node, id);
  }
  assert.deepEqual(await browser.values(), { count: 2 });
});

for (const [name, startServer] of Object.entries({
  "express-ws"(t, middleware, onSocket) {
    const app = express4();
    const server = http.createServer(app);
    expressWs(app, server, { leaveRouterUntouched: true });
    app.use(middleware).ws("/", onSocket);
    return serve(t, server);
  },
  "a stand-in for the response, as in Socket.IO"(t, middleware, onSocket) {
    const server = http.createServer();
    new WebSocketServer({ server }).on("connection", (ws, req) => middleware(req, {}, () => onSocket(ws, req)));
    return serve(t, server);
  },
  "an upgrade in a route"(t, middleware, onSocket) {
    const sockets = new WebSocketServer({ noServer: true });
    const upgrade = (req) => sockets.handleUpgrade(req, req.socket, Buffer.alloc(0), onSocket);
    return listen(t, express4().use(middleware, upgrade));
  },
})) {
  test(`a WebSocket holds the lock only in a block: ${name}`, async (t) => {
    const { site, browser } = await start(t);
    const url = await startServer(t, site.middleware, (ws, req) => {
      ws.on("message", async () => {
        await invoke(req.session, "reload");
        await site.store.withLock(req, async () => (req.session.count = await sleep(20, req.session.count + 1)));
        ws.send("counted");
      });
      ws.send("ready");
    });
    const socket = await openSocket(t, url, browser);
    assert.equal((await browser.visit(set({ count: 10 }))).status, 200);
    const replies = on(socket, "message");
    for (let i = 0; i < 5; i++) socket.send(await sleep(10, "count"));
    for (let i = 0; i < 5; i++) await replies.next();
    assert.deepEqual(await browser.values(), { count: 15 });
  });
}

test("lock paths take a method", async (t) => {
  const { site, browser } = await start(t, {
    lockPaths: ["POST /", "GET /buy", "DELETE /cart"],
    noLockPaths: ["POST /upload", "PUT /files"],
    before: [methodOverride("_method")],
  });
  const locked = [
    "POST /",
    "POST /UPLOAD",
    "POST /%75pload",
    "GET /buy/1",
    "HEAD /buy",
    "GET /B%55Y",
    "GET http://a/buy",
    "GET /buy#a",
    "DELETE /cart",
    "POST /?_method=get",
    "POST /files?_method=PUT",
  ];
  for (const line of [...locked, "GET /", "HEAD /", "GET /cart", "GET /buyer", "PUT /buy", "POST /upload/1"]) {
    const [method, path] = line.split(" ");
    site.calls = [];
    await browser.visit(undefined, path, method);
    assert.equal(called(site, "POST /v1/session/lock"), locked.includes(line), line);
  }
  const patterns = ["POST /:id", "POST /cart/{id}", "/cart/<id>", "/cart/[id]", "/(a|b)", "/?a=1", "/a,/b"];
  for (const entry of ["post /", "POST", "POST  /", "POTS /", "POST cart", "GET,POST /", " /", ...patterns]) {
    assert.throws(() => new KlatchStore({ application: "test", lockPaths: [entry] }), /lockPaths must be/, entry);
  }
});

test("method-override locks before the middleware, and causes a warning after it", async (t) => {
  for (const position of ["before", "after"]) {
    const { site, browser } = await start(t, { lockPaths: ["DELETE /"], [position]: [methodOverride("_method")] });
    await browser.visit(undefined, "/?_method=DELETE", "POST");
    assert.equal(called(site, "POST /v1/session/lock"), position === "before");
    assert.equal(site.warnings.join().includes("method-override"), position === "after");
  }
});

test("POST / spends a one-time token once, and lets pages through", async (t) => {
  for (const lockPaths of [["POST /"], []]) {
    const { site, browser } = await start(t, { lockPaths });
    await browser.visit(set({ token: "once" }));
    let payments = 0;
    function pay(req) {
      if (req.session.token) payments++;
      delete req.session.token;
    }
    const finishFirst = await browser.begin(pay, "/pay", "POST");
    assert.equal((await browser.visit()).status, 200);
    site.calls = [];
    const second = browser.visit(pay, "/pay", "POST");
    await until(() => payments > 0 || called(site, "POST /v1/session/lock"));
    await Promise.all([finishFirst(), second]);
    assert.equal(payments, lockPaths.length > 0 ? 1 : 2);
  }
});
