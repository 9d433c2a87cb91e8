"use strict";

const { once } = require("node:events");
const http = require("node:http");
const https = require("node:https");
const { text } = require("node:stream/consumers");
const timers = require("node:timers/promises");
const { Client } = require("../lib/client.js");

const sleep = timers.setTimeout;

const json = (status, body) => (res) => res.writeHead(status).end(JSON.stringify(body));
const problem = (status, code, more) => json(status, { type: `urn:klatch:error:${code}`, detail: code, ...more });
const ok = json(200, {});
const reset = (res) => res.destroy();
const hang = () => {};

/** Starts a fake node. It responds to calls with the steps of `script`, and repeats the last one. */
async function fakeNode(t, id, { script = [ok], tls } = {}) {
  const node = { script, members: [], requests: [], calls: [] };
  node.probe = json(200, { node: id, id });
  node.list = (res) => json(200, { members: node.members })(res);
  const server = (tls ? https : http).createServer({ keepAliveTimeout: 0, ...tls }, async (req, res) => {
    const request = { url: req.url, headers: req.headers, socket: req.socket, body: await text(req).catch(() => "") };
    node.requests.push(request);
    if (req.url.endsWith("/readyz")) return node.probe(res);
    if (req.url.endsWith("/v1/members")) return node.list(res);
    node.calls.push(request);
    const step = node.script.length > 1 ? node.script.shift() : node.script[0];
    step(res, request);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  node.stop = () => server.close().closeAllConnections();
  t.after(node.stop);
  node.port = server.address().port;
  node.member = { name: id, id, address: `127.0.0.1:${node.port}` };
  node.url = `${tls ? "https" : "http"}://${node.member.address}`;
  return node;
}

/**
 * Returns a client after its first round. Its clock moves only when it backs off or the test adds to `now`, and it has
 * further rounds only when the test calls `round`. Nothing times out until the test calls `tick`.
 */
async function connect(t, nodes, options) {
  const log = [];
  const logger = { info: (line) => log.push(line), warn: (line) => log.push(line) };
  const rig = { now: 0, pauses: [], log, tick: mockTimeouts(t) };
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
    async round(ms = 0) {
      rig.now += ms;
      refresh();
      await until(() => !client.cluster.busy);
    },
  });
}

/**
 * Makes setTimeout wait for the returned function, which advances the time. The mock timers of Node.js 20 throw when a
 * timer is cleared twice, or by the next test.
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

module.exports = { connect, fakeNode, hang, json, mockTimeouts, ok, problem, reset, until };
