"use strict";

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { promisify } = require("node:util");
const { Client } = require("../lib/client/client.js");
const { connect, fakeNode, json, testBoth, until } = require("./fake-nodes.js");
const { BINARY, startNode } = require("./site.js");

const DIFFERENT = { code: "different-clusters", status: 503 };
const silent = { info() {}, warn() {} };
const readyAs = (id) => json(200, { node: id, id });
const revoke = (client) => client.call("DELETE", "/v1/users/ann/sessions", { logout: true });

testBoth("calls fail while ready nodes name two clusters, and for ten seconds more", async (t, fakeNode) => {
  const [a, b, c] = await Promise.all(["x-a", "x-b", "y-c"].map((id) => fakeNode(t, id)));
  c.probe = json(503, c.member);
  const { client, round, log, read } = await connect(t, [a, b, c]);
  await read();

  c.probe = readyAs("y-c");
  await round();
  const sent = [a, b, c].map(({ calls }) => calls.length);
  await assert.rejects(read(), { ...DIFFERENT, message: "klatch: the nodes are in different clusters" });
  await assert.rejects(read(), ({ cause }) =>
    /x-[ab] .* and y-c .*list the nodes of one store only/.test(cause.message),
  );
  await assert.rejects(revoke(client), DIFFERENT);
  assert.deepEqual(
    [a, b, c].map(({ calls }) => calls.length),
    sent,
  );
  assert.equal(client.health().available, false);

  c.probe = readyAs("x-c");
  await round(9_000);
  await assert.rejects(read(), DIFFERENT);
  await round(1_000);
  await read();
  assert.equal(log.filter((line) => line.includes("different clusters")).length, 1);
});

test("calls fail if one load balancer alternates between two clusters", async (t) => {
  const balancer = await fakeNode(t, "x-a");
  const { round, read } = await connect(t, [balancer]);
  const ids = ["y-b", "x-a"];
  balancer.probe = (res) => readyAs(ids.shift() ?? "x-a")(res);
  await round();
  await assert.rejects(read(), DIFFERENT);
});

test("one change of cluster is harmless, even if a slow probe names the old one afterwards", async (t) => {
  const [a, b] = await Promise.all(["x-a", "x-b"].map((id) => fakeNode(t, id)));
  const { client, refresh, round, read, states } = await connect(t, [a, b]);
  let slow;
  a.probe = readyAs("y-a");
  b.probe = (res) => (slow = res);
  refresh();
  await until(() => slow && states().includes("y-a ready"));
  b.probe = readyAs("y-b");
  readyAs("x-b")(slow);
  await revoke(client);
  await round();
  await read();
});

test("a job that revokes at once fails on nodes that each have their own store", async (t) => {
  const nodes = await Promise.all([startNode(), startNode()]);
  t.after(() => nodes.forEach((node) => node.stop()));
  const client = new Client({ nodes: nodes.map(({ url }) => url), logger: silent });
  t.after(() => client.close());
  await assert.rejects(revoke(client), DIFFERENT);
});

test("a restore under running nodes is not taken for a second cluster", async (t) => {
  const directory = mkdtempSync(`${tmpdir()}/klatch-`);
  const store = `--store=sqlite:${directory}/klatch.db`;
  const nodes = [];
  t.after(() => {
    for (const node of nodes) node.stop();
    rmSync(directory, { recursive: true, maxRetries: 5 });
  });
  for (const name of ["a", "b"]) nodes.push(await startNode(store, `--name=${name}`, "--gossip=127.0.0.1:0"));
  const options = { cwd: directory, env: {} }; // klatch would reject KLATCH_BINARY
  const klatch = (...args) => promisify(execFile)(BINARY, ["store", ...args, store, "backup"], options);
  const clusterOf = async ({ url }) => (await (await fetch(`${url}/readyz`)).json()).id?.split("-")[0];
  const client = new Client({ nodes: nodes.map(({ url }) => url), logger: silent });
  t.after(() => client.close());
  await revoke(client);
  const old = await clusterOf(nodes[0]);
  await klatch("backup");

  // Probing far more often than every two seconds makes it likely that a probe falls between the two nodes' changes.
  const probes = setInterval(() => client.cluster.refresh(), 20);
  const codes = new Set();
  let running = true;
  const calls = (async () => {
    while (running) await revoke(client).catch(({ code }) => codes.add(code));
  })();
  try {
    await klatch("restore", "--replace");
    await until(() => client.cluster.addresses.every(({ ready, id }) => ready && !id.startsWith(old)));
  } finally {
    running = false;
    clearInterval(probes);
    await calls;
  }
  await revoke(client);
  assert.ok(!codes.has("different-clusters"), [...codes].join());
});
