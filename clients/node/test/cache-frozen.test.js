"use strict";

// Nodes that hang: SIGSTOP leaves their connections open, so only timeouts reveal the failure.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { mkdtempSync, rmSync } = require("node:fs");
const { createServer } = require("node:net");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { KlatchCaches } = require("connect-klatch/cache");
const { until } = require("./cache-process.js");
const { startNode } = require("./site.js");

/** @typedef {import("node:test").TestContext} TestContext */

const KEYS = Array.from({ length: 30 }, (_, i) => i); // enough for each of three nodes to own some

async function freeAddress() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return `127.0.0.1:${port}`;
}

/**
 * Starts three nodes, and waits until they know one another.
 *
 * @param {TestContext} t
 */
async function startCluster(t) {
  const directory = mkdtempSync(`${tmpdir()}/klatch-`);
  const nodes = [];
  t.after(() => {
    for (const node of nodes) node.stop();
    rmSync(directory, { recursive: true, maxRetries: 5 });
  });
  let seed;
  for (const name of ["a", "b", "c"]) {
    const gossip = await freeAddress();
    seed ??= gossip;
    const flags = [`--store=sqlite:${directory}/klatch.db`, `--name=${name}`, `--gossip=${gossip}`, `--join=${seed}`];
    nodes.push(await startNode(...flags));
  }
  for (const { url } of nodes) {
    await until(async () => (await (await fetch(`${url}/v1/members`)).json()).members.length === nodes.length);
  }
  return nodes;
}

/**
 * Starts the cache of one application server.
 *
 * @param {TestContext} t
 * @param {{ url: string }[]} nodes
 */
function startServer(t, nodes, ignoreErrors = true) {
  const logger = { info() {}, warn() {} };
  const caches = new KlatchCaches({
    application: "test",
    nodes: nodes.map(({ url }) => url),
    discovery: false,
    ignoreErrors,
    logger,
  });
  t.after(() => caches.close());
  return { caches, cache: caches.create("test") };
}

test("with all nodes frozen, reads and sets after a miss neither fail nor wait long", async (t) => {
  const nodes = await startCluster(t);
  const pages = {
    hit: (cache) => cache.get("warm", () => "loaded"),
    load: (cache) => cache.get("cold", () => "loaded"),
    "set after a miss": async (cache) => {
      assert.equal(await cache.get("cold"), undefined);
      await cache.set("cold", "value");
    },
  };
  const servers = Object.entries(pages).map(([name, page]) => ({ name, page, ...startServer(t, nodes) }));
  for (const { cache } of servers) await cache.get("warm", () => "loaded");
  for (const { child } of nodes) child.kill("SIGSTOP");

  // Each server's first page finds out about the outage, so its later pages do not wait at all.
  async function visit({ name, page, caches, cache }) {
    for (const limit of [2_000, 500, 500]) {
      const began = performance.now();
      await caches.job(() => page(cache));
      const ms = Math.round(performance.now() - began);
      t.diagnostic(`${name}: ${ms} ms`);
      assert.ok(ms < limit, `${name} has taken ${ms} ms, want less than ${limit}`);
    }
  }
  await Promise.all(servers.map(visit));
});

test("with the leader frozen, a set after a miss leaves no old value", async (t) => {
  const nodes = await startCluster(t);
  const [writer, reader] = [startServer(t, [nodes[1]]), startServer(t, [nodes[2]])];
  await writer.cache.get("first");
  const readAll = (row) => Promise.all(KEYS.map((key) => reader.caches.job(() => reader.cache.get(key, () => row))));
  await readAll("old");
  nodes[0].child.kill("SIGSTOP");

  // The keys are misses for the writer, although the reader still has their old values.
  async function change(key) {
    const value = await writer.cache.get(key);
    await writer.cache.set(key, "new");
    const next = await reader.caches.job(() => reader.cache.get(key, () => "new"));
    return { missed: value === undefined, next };
  }
  const results = await Promise.all(KEYS.map((key) => writer.caches.job(() => change(key))));
  assert.ok(results.some(({ missed }) => missed));
  const want = KEYS.map(() => "new");
  assert.deepEqual(
    results.map(({ next }) => next),
    want,
  );
  nodes[0].child.kill("SIGCONT");
  assert.deepEqual(await readAll("new"), want);
});

test("by default, a read without a load waits for a frozen leader's successor, and for a node that pauses", async (t) => {
  const nodes = await startCluster(t);
  const { caches, cache } = startServer(t, nodes, false);
  await cache.set("revoked", true);
  const guess = () =>
    caches.job(async () => {
      assert.equal(await cache.get("revoked"), true);
      await cache.set("guesses", [...((await cache.get("guesses")) ?? []), "wrong"]);
    });

  for (const { child } of nodes) child.kill("SIGSTOP");
  setTimeout(() => nodes.forEach(({ child }) => child.kill("SIGCONT")), 1_600);
  await guess();
  nodes[0].child.kill("SIGSTOP");
  await guess();
  assert.deepEqual(await cache.get("guesses"), ["wrong", "wrong"]);
});
