"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const express4 = require("express4");
const expressWs = require("express-ws");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");
const { WebSocket, WebSocketServer } = require("ws");
const { ALL, KLATCH, withControl } = require("./controls.js");
const { until } = require("./fake-nodes.js");
const { captureTimers } = require("./locks.js");
const { copyToNewId, invoke, login, send, set } = require("./site.js");

const { servers, testOn } = withControl();
const user = (session) => session.userId;
const OUTAGE = { status: 503, type: "urn:klatch:error:store-unavailable", clusterWide: true };

async function serve(t, server) {
  server.on("connection", (connection) => t.after(() => connection.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Opens a socket, and returns a function that asks it for its user. That resolves to "closed" once the socket is. */
async function openWebSocket(url, cookie) {
  const ws = new WebSocket(url, { headers: { cookie } });
  const closed = once(ws, "close").then(() => "closed");
  await once(ws, "message");
  return () => {
    ws.send("who");
    return Promise.race([closed, once(ws, "message").then(([message]) => String(message))]);
  };
}

function echoUser(ws, req) {
  ws.on("message", () => ws.send(req.session.userId)).send("ready");
}

/** Each of these starts a server with the given sessions, and returns a function that opens a socket for a cookie. */
const SERVERS = {
  async ws(t, sessions) {
    const sockets = new WebSocketServer({ noServer: true });
    const server = http.createServer().on("upgrade", (req, socket, head) => {
      sessions(req, {}, () => sockets.handleUpgrade(req, socket, head, echoUser));
    });
    return openWebSocket.bind(null, await serve(t, server));
  },
  async "ws in a route"(t, sessions) {
    const sockets = new WebSocketServer({ noServer: true });
    const upgrade = (req) => sockets.handleUpgrade(req, req.socket, Buffer.alloc(0), echoUser);
    return openWebSocket.bind(null, await serve(t, http.createServer(express4().use(sessions, upgrade))));
  },
  async "express-ws"(t, sessions) {
    const app = express4();
    const server = http.createServer(app);
    expressWs(app, server, { leaveRouterUntouched: true });
    app.use(sessions).ws("/", echoUser);
    return openWebSocket.bind(null, await serve(t, server));
  },
  "server-sent events": serveEvents,
  "Socket.IO with a WebSocket": socketIoWith(["websocket"]),
  "Socket.IO with polling": socketIoWith(["polling"]),
  "Socket.IO with an upgrade": socketIoWith(["polling", "websocket"]),
};

async function startSocketIo(t, sessions, options) {
  const server = http.createServer();
  const sockets = new Server(server, options);
  sockets.engine.use(sessions);
  sockets.on("connection", (socket) => socket.on("who", (reply) => reply(socket.request.session.userId)));
  t.after(() => sockets.engine.close());
  return { url: await serve(t, server), engine: sockets.engine };
}

function socketIoWith(transports) {
  return async (t, sessions) => {
    const { url } = await startSocketIo(t, sessions);
    return async (cookie) => {
      const socket = io(url, { transports, extraHeaders: { cookie }, reconnection: false, forceNew: true });
      t.after(() => socket.close());
      const closed = new Promise((resolve) => socket.on("disconnect", () => resolve("closed")));
      await until(() => socket.connected && socket.io.engine.transport.name === transports.at(-1));
      return () => Promise.race([closed, socket.emitWithAck("who").catch(() => closed)]);
    };
  };
}

/** Returns a function that runs the store's next round of checks. The rounds never start by themselves. */
function controlRounds(t) {
  const timers = captureTimers(t, 5_000);
  return async () => timers.shift()?.();
}

async function browserOf(site, userId) {
  const browser = site.browser();
  await browser.visit(set({ userId }));
  return browser;
}

const LOGOUTS = {
  destroy: (browser) => browser.visit((req) => invoke(req.session, "destroy")),
  regenerate: (browser) => browser.visit((req) => invoke(req.session, "regenerate")),
  "in place": (browser) => browser.visit(set({ userId: undefined })),
  "another user": (browser) => browser.visit(set({ userId: "next" })),
  revocation: () => send(`${servers.node.url}/v1/users/ann/sessions`, { method: "DELETE" }),
};

for (const [name, startServer] of Object.entries(SERVERS)) {
  testOn(ALL, `a logout closes that session's sockets, unlike on the stock store: ${name}`, async (start, kind, t) => {
    const round = controlRounds(t);
    const site = await start({ user });
    const open = await startServer(t, site.middleware);
    const askBob = await open((await browserOf(site, "bob")).cookieHeader);
    for (const [how, logOut] of Object.entries(LOGOUTS)) {
      const ann = await browserOf(site, "ann");
      const askAnn = await open(ann.cookieHeader);
      await round();
      assert.equal(await askAnn(), "ann", how);
      await logOut(ann);
      await round();
      assert.deepEqual([await askAnn(), await askBob()], [kind === "connect-redis" ? "ann" : "closed", "bob"], how);
    }
  });

  testOn(["middleware"], `an outage closes no socket, and a logout after it does: ${name}`, async (start, kind, t) => {
    const round = controlRounds(t);
    const site = await start({ user });
    const ann = await browserOf(site, "ann");
    const ask = await (await startServer(t, site.middleware))(ann.cookieHeader);
    site.fault = () => OUTAGE;
    await round();
    assert.deepEqual([await ask(), await ask()], ["ann", "ann"]);
    site.fault = () => {};
    await LOGOUTS.destroy(ann);
    await round();
    assert.equal(await ask(), "closed");
  });
}

/** Starts a server with the given sessions, and returns a function like openWebSocket for its server-sent events. */
async function serveEvents(t, sessions) {
  let sendUser;
  const app = express4().use(sessions, (req, res) => {
    res.writeHead(200, { "Content-Type": "text/event-stream" }).flushHeaders();
    sendUser = () => res.write(req.session.userId);
  });
  const url = await serve(t, http.createServer(app));
  return async (cookie) => {
    const [response] = await once(http.get(url, { headers: { cookie } }), "response");
    const closed = new Promise((resolve) => response.on("error", () => resolve("closed")));
    const sendEvent = sendUser;
    return () => {
      sendEvent();
      return Promise.race([closed, once(response, "data").then(String, () => closed)]);
    };
  };
}

testOn(["middleware"], "a socket outlives a new ID only until the browser has its cookie", async (start, kind, t) => {
  const round = controlRounds(t);
  const site = await start({ user });
  const open = await SERVERS.ws(t, site.middleware);
  const ann = await browserOf(site, "ann");
  const ask = await open(ann.cookieHeader);
  await ann.visit(copyToNewId);
  const askAgain = await open(ann.cookieHeader);
  while ((await ask()) !== "closed") await Promise.all([round(), new Promise((resolve) => setTimeout(resolve, 200))]);
  assert.equal(await askAgain(), "ann");
});

testOn(KLATCH, "Socket.IO ends even if its later requests have no cookie", async (start, kind, t) => {
  const round = controlRounds(t);
  const site = await start({ user });
  const { url, engine } = await startSocketIo(t, site.middleware, { httpCompression: { threshold: 0 } });
  const path = `${url}/socket.io/?EIO=4&transport=`;
  const ann = await browserOf(site, "ann");
  const headers = { cookie: ann.cookieHeader, "Accept-Encoding": "gzip" };
  const { sid } = JSON.parse((await send(`${path}polling`, { headers })).body.slice(1));
  const messages = [];
  engine.clients[sid].on("message", (message) => messages.push(message));
  const post = (text) => send(`${path}polling&s%69d=${sid}`, { method: "POST" }, `4${text}`);
  await post("0");

  const [greeting] = await once(new WebSocket(`${path}websocket`, { headers }), "message");
  const second = new WebSocket(`${path}websocket&sid=${JSON.parse(greeting.subarray(1)).sid}`);
  await assert.rejects(once(second, "open"), { code: "ECONNRESET" });

  await LOGOUTS.destroy(ann);
  await round();
  await assert.rejects(post('2["who"]'), { code: "ECONNRESET" });
  await until(() => engine.clientsCount === 0);
  assert.deepEqual(messages, ["0"]);
});

testOn(KLATCH, "Socket.IO's parameters give no route the socket's outdated session", async (start, kind, t) => {
  const site = await start({ user });
  const { url } = await startSocketIo(t, site.middleware);
  const browser = site.browser();
  await browser.visit(set({ voucher: 1 }));
  const handshake = "/socket.io/?EIO=4&transport=polling";
  const { sid } = JSON.parse(
    (await send(url + handshake, { headers: { cookie: browser.cookieHeader } })).body.slice(1),
  );
  await browser.visit(set({ voucher: 0 }));
  for (const path of [`/redeem?transport=polling&sid=${sid}`, `${handshake}&sid=${sid}`]) {
    assert.deepEqual(JSON.parse((await browser.visit(undefined, path)).body), { voucher: 0 }, path);
  }
});

testOn(["middleware"], "Socket.IO's JSONP and its version 3 end too", async (start, kind, t) => {
  const round = controlRounds(t);
  const site = await start({ user });
  const { url, engine } = await startSocketIo(t, site.middleware, { allowEIO3: true });
  const ann = await browserOf(site, "ann");
  const paths = [];
  for (const query of ["EIO=3", "EIO=3&b64=1", "EIO=3&j=0", "EIO=4&j=0"]) {
    const path = `${url}/socket.io/?transport=polling&${query}`;
    const [[{ id }]] = await Promise.all([
      once(engine, "connection"),
      send(path, { headers: { cookie: ann.cookieHeader } }),
    ]);
    paths.push(`${path}&sid=${id}`);
  }
  await LOGOUTS.destroy(ann);
  await round();
  for (const path of paths) await assert.rejects(send(path, { method: "POST" }, "1:3"), { code: "ECONNRESET" }, path);
});

testOn(KLATCH, "an ordinary request with an Upgrade header is not watched", async (start, kind, t) => {
  const round = controlRounds(t);
  const site = await start();
  const ann = site.browser();
  await ann.visit(login("ann"));
  const headers = { Handler: site.handlers.push(() => {}) - 1, cookie: ann.cookieHeader, Upgrade: "websocket" };
  assert.equal((await send(site.url, { headers })).status, 200);
  site.calls = [];
  await round();
  assert.deepEqual(site.calls, []);
});

testOn(["middleware"], "a round costs one call per 1,000 sessions, and 500 reads", async (start, kind, t) => {
  const round = controlRounds(t);
  const site = await start({ user });
  const open = await SERVERS.ws(t, site.middleware);
  const sockets = [];
  for (let i = 0; i < 1_100; i++) {
    const browser = await browserOf(site, `user${i}`);
    sockets.push({ browser, ask: await open(browser.cookieHeader) });
  }
  const [first, last] = [sockets[0], sockets.at(-1)];
  await LOGOUTS["in place"](first.browser);
  await LOGOUTS.destroy(last.browser);
  site.calls = [];
  await round();
  const count = (method) => site.calls.filter(({ line }) => line.startsWith(method)).length;
  assert.deepEqual([count("POST"), count("GET"), await last.ask()], [2, 500, "closed"]);
  await round();
  await round();
  assert.deepEqual([await first.ask(), await sockets[1].ask()], ["closed", "user1"]);
});
