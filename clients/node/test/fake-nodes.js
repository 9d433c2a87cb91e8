"use strict";

const { execFile, execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, rmSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const net = require("node:net");
const { tmpdir } = require("node:os");
const { pipeline } = require("node:stream");
const { text } = require("node:stream/consumers");
const { test } = require("node:test");
const timers = require("node:timers/promises");
const { promisify } = require("node:util");
const { Client } = require("../lib/client/client.js");
const { acceptSocket } = require("./sockets.js");

const sleep = timers.setTimeout;

const json = (status, body) => (res) => res.writeHead(status).end(JSON.stringify(body));
const problem = (status, code, more) => json(status, { type: `urn:klatch:error:${code}`, detail: code, ...more });
const ok = json(200, {});
const reset = (res) => res.destroy();
const hang = () => {};

const refuse =
  (status, type = "text/html") =>
  ({ socket }) =>
    socket.end(`HTTP/1.1 ${status} No\r\nContent-Type: ${type}\r\nConnection: close\r\n\r\n`);

/**
 * Starts a fake node. It responds to calls with the steps of `script`, and repeats the last one. It accepts WebSockets,
 * unless it has a function `upgrade` to handle them.
 */
async function fakeNode(t, id, { script = [ok], tls, upgrade } = {}) {
  const node = { script, upgrade, members: [], requests: [], calls: [], upgrades: [], canceled: [], connections: [] };
  node.probe = json(200, { node: id, id });
  node.list = (res) => json(200, { members: node.members })(res);
  async function handle(req, res) {
    const { id, url, headers, socket } = req; // only a message has an ID
    const request = { id, url, headers, socket, body: await text(req).catch(() => "") };
    node.requests.push(request);
    if (req.url.endsWith("/readyz")) return node.probe(res);
    if (req.url.endsWith("/v1/members")) return node.list(res);
    node.calls.push(request);
    const step = node.script.length > 1 ? node.script.shift() : node.script[0];
    step(res, request);
  }
  const server = (tls ? https : http).createServer({ keepAliveTimeout: 0, ...tls }, handle);
  node.accept = (req) => acceptSocket(req, handle, (id) => node.canceled.push(id));
  server.on("connection", (socket) => node.connections.push(socket));
  server.on("upgrade", (req, socket) => {
    socket.on("error", () => {});
    node.upgrades.push(req);
    (node.upgrade ?? node.accept)(req);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  node.stop = () => {
    server.close();
    for (const socket of node.connections) socket.destroy();
  };
  t.after(node.stop);
  node.port = server.address().port;
  node.member = { name: id, id, address: `127.0.0.1:${node.port}` };
  node.url = `${tls ? "https" : "http"}://${node.member.address}`;
  return node;
}

/** Runs a test on both transports. It gets a variant of `fakeNode`, and whether those nodes accept WebSockets. */
function testBoth(name, run) {
  const httpNode = (t, id, options) => fakeNode(t, id, { ...options, upgrade: refuse(404) });
  test(`${name} (WebSocket)`, (t) => run(t, fakeNode, true));
  test(`${name} (HTTP)`, (t) => run(t, httpNode, false));
}

/** Starts a TCP load balancer that passes new connections to its `node`. Without one, they hang until `pass`. */
async function fakeBalancer(t, node) {
  const balancer = { node, connections: [] };
  balancer.pass = (socket, { port }) => pipeline(socket, net.connect(port, "127.0.0.1"), socket, () => {});
  const server = net.createServer((socket) => {
    balancer.connections.push(socket.on("error", () => {}));
    if (balancer.node) balancer.pass(socket, balancer.node);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of balancer.connections) socket.destroy();
  });
  balancer.url = node.url.replace(/\d+$/, server.address().port);
  return balancer;
}

/** Returns the option `tls` of a fake node, and the client's option `ca`. */
function certificate(t, names) {
  const directory = mkdtempSync(`${tmpdir()}/klatch-`);
  t.after(() => rmSync(directory, { recursive: true }));
  const command = "req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=test -addext";
  execFileSync("openssl", [...command.split(" "), `subjectAltName=${names}`], { cwd: directory, stdio: "pipe" });
  const ca = `${directory}/cert`;
  return { tls: { key: readFileSync(`${directory}/key`), cert: readFileSync(ca) }, ca };
}

/** Runs a script that has `Client` in a new process, after `setup`. Returns its output. */
async function runScript(script, { setup = "", env }) {
  const source = `${setup}; const { Client } = require("../lib/client/client.js"); (async () => { ${script} })();`;
  return (await promisify(execFile)(process.execPath, ["-e", source], { env, cwd: __dirname })).stdout;
}

/**
 * Returns a client after its first round. Its clock moves only when it backs off or the test adds to `now`, and it has
 * further rounds only when the test calls `round`. Nothing times out until the test calls `tick`.
 */
async function connect(t, nodes, options) {
  const log = [];
  const refusals = []; // apart from the log, which is then the same on both transports
  const write = (line) => (line.includes("refused a WebSocket") ? refusals : log).push(line);
  const logger = { info: write, warn: write };
  const rig = { now: 0, pauses: [], log, refusals, tick: mockTimeouts(t) };
  t.mock.method(performance, "now", () => rig.now);
  t.mock.method(timers, "setTimeout", async (ms) => {
    rig.pauses.push(ms);
    rig.now += ms;
    await rig.onPause?.();
  });
  const client = new Client({ nodes: nodes.map((node) => node.url ?? node), logger, ...options });
  t.after(() => client.close());
  const refresh = client.cluster.refresh.bind(client.cluster);
  client.cluster.refresh = () => {};
  await until(() => !client.cluster.busy);
  return Object.assign(rig, {
    client,
    refresh,
    read: () => client.call("GET", "/v1/session", { affinity: "secret" }),
    save: (more) => client.call("POST", "/v1/session/save", { affinity: "secret", body: {}, ...more }),
    lock: (more) => client.call("POST", "/v1/session/lock", { affinity: "secret", body: {}, ...more }),
    states: () => client.health().nodes.map(({ name, state }) => `${name} ${state}`),
    /** Lets timers expire, including those that other timers start. */
    elapse(ms) {
      for (let passed = 0; passed < ms; passed += 50) rig.tick(50);
    },
    async round(ms = 0) {
      rig.now += ms;
      refresh();
      await until(() => !client.cluster.busy);
    },
  });
}

/**
 * Makes setTimeout wait for the returned function, which advances the time. With the mock timers of node:test,
 * client.test.js and clusters.test.js hang.
 */
function mockTimeouts(t) {
  const real = { setTimeout, clearTimeout };
  const pending = new Map();
  let now = 0;
  t.mock.method(globalThis, "setTimeout", (callback, ms, ...args) => {
    const timer = real.setTimeout(() => {});
    pending.set(timer, { due: now + ms, fire: () => callback(...args) });
    return timer;
  });
  t.mock.method(globalThis, "clearTimeout", (timer) => pending.delete(timer) || real.clearTimeout(timer));
  return (ms) => {
    now += ms;
    for (const [timer, { due, fire }] of pending) {
      if (due > now) continue;
      pending.delete(timer);
      fire();
    }
  };
}

async function until(condition) {
  while (!condition()) await sleep(1);
}

module.exports = {
  certificate,
  connect,
  fakeBalancer,
  fakeNode,
  hang,
  json,
  mockTimeouts,
  ok,
  problem,
  refuse,
  reset,
  runScript,
  testBoth,
  until,
};
