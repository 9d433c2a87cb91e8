"use strict";

// The rules of docs/contributing/clients.md. For the key of these calls, the nodes sort as d, b, a, c.

const assert = require("node:assert/strict");
const dns = require("node:dns/promises");
const { readFileSync, writeFileSync } = require("node:fs");
const { test } = require("node:test");
const { inspect } = require("node:util");
const { startTimer } = require("../lib/client/attempt.js");
const { Client } = require("../lib/client/client.js");
const { sortAddresses } = require("../lib/client/cluster.js");
const {
  certificate,
  connect,
  fakeNode,
  hang,
  json,
  ok,
  problem,
  reset,
  runScript,
  testBoth,
  until,
} = require("./fake-nodes.js");

const unavailable = problem(503, "store-unavailable");
const locked = problem(423, "session-locked");
const sockets = (requests) => new Set(requests.map(({ socket }) => socket)).size;

/** Returns how many attempts reach the node during a call that must fail. */
async function failedAttempts(node, call) {
  node.calls.length = 0;
  await assert.rejects(call(), { status: 503 });
  return node.calls.length;
}

test("invalid settings fail at once, without being quoted", () => {
  for (const [name, value] of Object.entries({
    nodes: "http://a:hidden@b",
    discovery: "no",
    logger: {},
    ca: "package.json",
  })) {
    assert.throws(() => new Client({ [name]: value }), new RegExp(`klatch: ${name} (?!.*hidden)`));
  }
});

test("an unusable token file fails at once, unless there is a token", async (t) => {
  t.after(() => delete process.env.KLATCH_TOKEN_FILE);
  for (const file of ["missing", "/dev/null"]) {
    process.env.KLATCH_TOKEN_FILE = file;
    assert.throws(() => new Client({}), new RegExp(`KLATCH_TOKEN_FILE: .*${file}`));
  }
  await connect(t, [await fakeNode(t, "a")], { token: "token" });
});

for (const list of ["A B", "A;B", ",A,\r\n B,"]) {
  test(`nodes may be written as ${inspect(list)}`, async (t) => {
    const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b")];
    const rig = await connect(t, [], { nodes: list.replace("A", a.url).replace("B", b.url) });
    assert.deepEqual(rig.states().sort(), ["a ready", "b ready"]);
  });
}

test("files may come from Windows, unless they are in UTF-16", async (t) => {
  const { tls, ca } = certificate(t, "IP:127.0.0.1");
  writeFileSync(ca, `\uFEFF${readFileSync(ca, "utf8").replaceAll("\n", "\r\n")}`);
  process.env.KLATCH_TOKEN_FILE = `${ca}.token`;
  t.after(() => delete process.env.KLATCH_TOKEN_FILE);
  writeFileSync(`${ca}.token`, "\uFEFFtoken\r\n");
  const node = await fakeNode(t, "a", { tls });
  const rig = await connect(t, [node], { ca });
  await rig.read();
  assert.equal(node.calls[0].headers.authorization, "Bearer token");

  writeFileSync(`${ca}.token`, "\uFEFFtoken\r\n", "utf16le");
  assert.throws(() => new Client({}), /KLATCH_TOKEN_FILE: .*in UTF-8/);
});

test("addresses sort by health, host, hash and origin", () => {
  const want = [
    { id: "c", local: true },
    { id: "d", learned: true },
    ...[..."dbac"].map((id) => ({ id })),
    { id: "d", local: true, rank: 1 },
  ].map((address) => ({ rank: 0, local: false, learned: false, ...address }));
  assert.deepEqual(sortAddresses(want.toReversed(), "secret"), want);
});

for (const [name, fault] of Object.entries({
  resets: reset,
  hangs: (_, tick) => {
    for (let ms = 0; ms < 3_000; ms += 50) tick(50);
  },
  "loses the store": unavailable,
  "is a failing proxy": json(502),
  "sends no JSON": (res) => res.end("<html>"),
  "cuts its response off": (res) => res.writeHead(200, { "Content-Length": 9 }).write("{", () => res.destroy()),
  "sends a malformed head": (res) => (res.ws ? res.ws.send("null\n") : res.socket.write("HTTP/1.1 ?\r\n")),
  "does not speak HTTP": (res) => res.socket.end("-ERR unknown command\r\n"),
})) {
  testBoth(`a node that ${name} is skipped until its next probe`, async (t, fakeNode, websocket) => {
    const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b", { script: [(res) => fault(res, tick), ok] })];
    const { client, save, round, tick } = await connect(t, ["http://127.0.0.1:1", a, b]);
    await save({ headers: { "Idempotency-Key": "key" } });
    await save();
    assert.deepEqual([b.calls.length, a.calls[0].headers["idempotency-key"]], [1, "key"]);
    await round();
    await save();
    const { calls, retries, failures } = client.health();
    assert.deepEqual([b.calls.length, calls, retries, failures], [2, 3, 1, 0]);
    if (websocket && name === "hangs") return assert.deepEqual([sockets(b.calls), b.canceled], [1, [b.calls[0].id]]);
    while (websocket && sockets(b.calls) < 2) await save(); // the old socket serves until the new one is open
    assert.equal(sockets(b.calls), 2);
  });
}

testBoth("a refusal is retried only if that can help, and keeps the connection", async (t, fakeNode) => {
  const nodes = await Promise.all([..."abc"].map((id) => fakeNode(t, id)));
  const { client, save } = await connect(t, nodes);
  for (const [step, want] of [
    [problem(503, "store-unavailable", { clusterWide: true }), [503, 1]],
    [problem(429, "too-many-requests", { clusterWide: true }), [503, 1]],
    [problem(503, "store-partial"), [503, 2]],
    [problem(500, "session-corrupt"), [409, 1]],
    ...[401, 404, 501, 507].map((status) => [json(status), [500, 1]]),
    [(res) => res.writeHead(307, { Location: "/" }).end(), [500, 1]],
    ...[json(429), problem(503, "overloaded"), problem(409, "request-running")].map((step) => [step, [200, 5]]),
  ]) {
    let attempts = 0;
    for (const node of nodes) node.script = [(res) => (++attempts < 5 ? step : ok)(res)];
    const { status } = await save().catch((error) => error);
    assert.deepEqual([status, attempts], want);
  }
  assert.deepEqual([sockets(nodes[1].calls), client.inPartialOutage, client.health().failures], [1, true, 5]);
});

testBoth(
  "retries back off until the timeout, which the time to wait for a lock does not prolong",
  async (t, fakeNode) => {
    const rig = await connect(t, [await fakeNode(t, "a", { script: [unavailable] })]);
    t.mock.method(Math, "random", () => 1);
    await assert.rejects(rig.lock(), { status: 503, code: "unavailable" });
    assert.deepEqual(
      [...rig.pauses.slice(0, 7), rig.now].map((ms) => ms - 1),
      [25, 50, 100, 200, 400, 500, 500, 10_000],
    );
  },
);

testBoth("a dripping response times out", async (t, fakeNode) => {
  let response, error;
  const node = await fakeNode(t, "a", { script: [(res) => (response = res)] });
  const { read, tick } = await connect(t, [node], { timeout: 25 });
  read().catch((cause) => (error = cause));
  await until(() => response);
  await until(() => {
    response.write(" ");
    tick(5);
    return error;
  });
  assert.match(error.cause.message, /no response in time/);
});

test("a blocked event loop gets to read its sockets before a timeout", async (t) => {
  const expire = t.mock.fn();
  const stop = startTimer(20, expire, { ref: true });
  const later = new Promise((resolve) => setTimeout(resolve, 21));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  await later;
  stop();
  assert.equal(expire.mock.callCount(), 0);
});

testBoth("calls fail fast once no node has been ready for the timeout", async (t, fakeNode) => {
  const node = await fakeNode(t, "a", { script: [unavailable] });
  const rig = await connect(t, [node]);
  node.probe = json(503, {});
  for (const ms of [0, 5_000, 4_990]) await rig.round(ms);
  assert.equal(await failedAttempts(node, rig.read), 1, "a call in flight");
  assert.equal(await failedAttempts(node, rig.read), 1);
  node.probe = reset;
  await rig.round();
  assert.equal(await failedAttempts(node, rig.read), 0);
  assert.equal(await failedAttempts(node, () => rig.save({ logout: true })), 1);
  rig.now += 10_000; // as in a suspended process
  assert.ok((await failedAttempts(node, rig.read)) > 1);
  for (const ms of [0, 5_000, 5_000]) await rig.round(ms);
  node.probe = ok;
  await rig.round();
  assert.ok((await failedAttempts(node, rig.read)) > 1);
});

testBoth("a successful call postpones failing fast", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  node.probe = reset;
  const { read, round } = await connect(t, [node]);
  for (let i = 0; i < 2; i++) await round(9_000).then(read);
});

testBoth("after a write has timed out, only reads and logouts are retried", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const rig = await connect(t, [node]);
  for (const [recover, script] of [
    [rig.save, [ok]],
    [() => rig.save({ logout: true }), [unavailable, ok]],
    [() => (rig.now += 10_000), []],
  ]) {
    rig.now++;
    node.script = [unavailable];
    assert.ok((await failedAttempts(node, rig.save)) > 1);
    node.script = [unavailable, ok, unavailable];
    await rig.read();
    assert.equal(await failedAttempts(node, rig.save), 1);
    node.script = script;
    await recover();
  }
  node.script = [unavailable, ok];
  await rig.save();
});

testBoth("a call waits for a lock only after 423, and survives the loss of its node", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const rig = await connect(t, [node]);
  const after = (ms, step) => (res) => {
    rig.now += ms;
    step(res);
  };
  node.script = [locked, after(13_000, locked), locked, ok];
  await assert.rejects(rig.lock(), { status: 503, code: "session-locked" });
  await rig.save();
  const waits = node.calls.map(({ url, body }) => JSON.parse(body).wait ?? url.split("?")[1]);
  assert.deepEqual(waits, ["0s", "13000ms", "wait=0s", "wait=13000ms"]);
  node.script = [locked, after(16_000, reset), locked, ok];
  await rig.lock();
  assert.equal(rig.client.health().failures, 0);
});

testBoth("a wait that the call's deadline ends fails with the last 423", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const rig = await connect(t, [node]);
  const after = (ms, step) => (res) => {
    rig.now += ms;
    step(res);
  };
  const dropped = problem(423, "session-locked", { outcome: "dropped" });
  for (const script of [
    [locked, dropped, after(23_000, reset)],
    [locked, after(16_000, reset), locked, after(7_000, dropped)],
  ]) {
    node.script = script;
    await assert.rejects(rig.save(), (error) => error.problem?.outcome === "dropped");
  }
  assert.equal(rig.client.health().failures, 0);
});

testBoth("a waiter leaves a node that a probe finds unreachable", async (t, fakeNode) => {
  const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b", { script: [locked, hang] })];
  const { lock, round } = await connect(t, [a, b]);
  const waiter = lock({ wait: 3_600_000 });
  await until(() => b.calls.length === 2);
  b.probe = reset;
  await Promise.all([round(), waiter]);
});

testBoth("store-partial is not retried on another address of the same node", async (t, fakeNode) => {
  const script = [problem(503, "store-partial")];
  const { save } = await connect(t, [
    await fakeNode(t, "b", { script }),
    await fakeNode(t, "b", { script }),
    await fakeNode(t, "a"),
  ]);
  await save();
});

testBoth("a call names the member and its listed host, also beside a malformed member", async (t, fakeNode) => {
  const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b")];
  a.members = [
    { id: "c", address: "[ip:]:7070" },
    { ...b.member, host: "shop.test" },
  ];
  b.script = [problem(421, "wrong-member")];
  const { read } = await connect(t, [a]);
  await read();
  assert.equal(b.calls[0].headers.host, "shop.test");
  assert.equal(b.calls[0].headers["klatch-member"], "b");
  assert.equal(a.calls[0].headers["klatch-member"], undefined); // it may be a load balancer
});

testBoth("the return of a member is logged although it has left the list", async (t, fakeNode) => {
  const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b")];
  a.members = [b.member];
  const { round, log } = await connect(t, [a]);
  for ([a.members, b.probe] of [
    [[b.member], reset],
    [[], reset],
    [[b.member], b.probe],
  ])
    await round();
  assert.equal(log.at(-1), `klatch: node b (${b.member.address}) is ready`);
});

testBoth("at most 64 calls wait for a lock, and leave room for its holder", async (t, fakeNode) => {
  const waiting = [];
  const node = await fakeNode(t, "a", {
    script: [(res, { body }) => (body.includes('"0s"') ? locked(res) : waiting.push(res))],
  });
  const rig = await connect(t, [node]);
  let released = false;
  rig.onPause = () => until(() => released);
  const waiters = Array.from({ length: 70 }, () => rig.lock());
  await until(() => waiting.length + rig.pauses.length === 70);
  node.script = [ok];
  await rig.save();
  released = true;
  waiting.forEach(ok);
  await Promise.all(waiters);
  assert.equal(waiting.length, 64);
});

testBoth("one seed leads to its successors, which get its Host but not its path", async (t, fakeNode, websocket) => {
  const [a, b, c] = await Promise.all([..."abc"].map((id) => fakeNode(t, id)));
  a.members = [a.member, b.member];
  const { read, round, states } = await connect(t, [`${a.url}/prefix/`], { token: "token" });
  assert.deepEqual([...states(), a.requests[0].url], ["a ready", "b ready", "/prefix/readyz"]);
  assert.deepEqual([a.upgrades[0].url, b.upgrades[0].url], ["/prefix/v1/socket", "/v1/socket"]);
  assert.equal(a.requests[1].url, websocket ? "/v1/members" : "/prefix/v1/members");
  a.stop();
  b.list = unavailable;
  await round();
  assert.deepEqual(states(), ["a unreachable", "b ready"]);
  b.list = json(200, { members: [c.member] });
  await round();
  await read();
  assert.deepEqual(states(), ["a unreachable", "c ready"]);
  assert.deepEqual(
    c.requests.map(({ url, headers }) => [url, headers.host, headers.authorization]),
    [
      ["/readyz", a.member.address, undefined],
      ["/v1/members", a.member.address, "Bearer token"],
      ["/v1/session", a.member.address, "Bearer token"],
    ],
  );
});

testBoth("without discovery, no members are listed", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  await connect(t, [node], { discovery: false });
  assert.deepEqual(
    node.requests.map(({ url }) => url),
    ["/readyz"],
  );
});

testBoth("a learned address gets calls only while it is verified", async (t, fakeNode) => {
  const [a, b, stranger] = await Promise.all(["a", "b", "x"].map((id) => fakeNode(t, id)));
  a.members = b.members = [b.member, { ...stranger.member, id: "d" }];
  const { read, round, log } = await connect(t, [a], { token: "token" });
  for (const fault of [reset, json(401), json(403), json(421)]) {
    a.script = [unavailable, unavailable, ok];
    b.script = [fault];
    await read();
    assert.equal(b.calls.splice(0).length, 1);
    await round();
  }
  assert.equal(log.length, 1);
  await read();
  b.list = json(401);
  await round();
  await read();
  assert.equal(b.calls.length, 1);
  assert.ok(stranger.requests.every(({ url, headers }) => url === "/readyz" && !headers.authorization));
  assert.deepEqual(stranger.upgrades, []);
});

testBoth("a name has all its addresses, and keeps them while lookups fail or hang", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const { mock } = t.mock.method(dns, "lookup", async () => [{ address: "::1" }]);
  const { client, read, refresh, round } = await connect(t, [`http://klatch.test:${node.port}`]);
  mock.mockImplementation(async () => [{ address: "::1" }, { address: "127.0.0.1" }]);
  await round();
  mock.mockImplementation(() => Promise.reject(new Error("no such host")));
  await round();
  mock.mockImplementation(() => new Promise(hang));
  refresh();
  refresh();
  await read();
  assert.deepEqual(
    client.health().nodes.map(({ address }) => address),
    [`[::1]:${node.port}`, node.member.address],
  );
  assert.deepEqual([mock.callCount(), node.calls[0].headers.host], [4, `klatch.test:${node.port}`]);
});

testBoth("a member's certificate is verified for its own name, not for the Host", async (t, fakeNode) => {
  const { tls, ca } = certificate(t, "DNS:seed.test,DNS:b.test");
  const [a, b, c, d] = await Promise.all([..."abcd"].map((id) => fakeNode(t, id, { tls })));
  a.members = [{ ...b.member, serverName: "b.test." }, { ...c.member, serverName: "c.test" }, d.member];
  t.mock.method(dns, "lookup", async () => [{ address: "127.0.0.1" }]);
  const { client, read, states } = await connect(t, [`https://seed.test:${a.port}`], { ca });
  await read();
  assert.deepEqual(states(), ["a ready", "b ready", "c unreachable", "d unreachable"]);
  assert.match(client.health().nodes[2].cause, /c\.test.*altnames/);
  assert.deepEqual([b.calls[0].socket.servername, b.calls[0].headers.host], ["b.test", `seed.test:${a.port}`]);
});

testBoth("the log has changes, and no token", async (t, fakeNode) => {
  const node = await fakeNode(t, "a", { script: [(res, { headers }) => json(502, headers)(res)] });
  const { read, round, log } = await connect(t, [node], { token: "hidden" });
  const ready = node.probe;
  node.probe = json(503, { node: "a", state: "draining" });
  for (let i = 0; i < 2; i++) {
    await round();
    await assert.rejects(read(), (error) => !inspect(error).includes("hidden"));
  }
  node.probe = ready;
  node.script = [ok];
  for (let i = 0; i < 3; i++) await round(5_000).then(read);
  assert.deepEqual(
    log.map((line) => line.replace(` (${node.member.address})`, "")),
    [
      "klatch: ready nodes: a",
      "klatch: node a is not ready: draining",
      "klatch: calls are failing: no node is available: a: unexpected response with status 502",
      "klatch: node a is ready",
      "klatch: calls succeed again",
    ],
  );
});

testBoth("close lets calls finish, and leaves no connection", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const { client, read } = await connect(t, [node]);
  await Promise.all([read(), client.close()]);
  await until(() => node.connections.every((socket) => socket.destroyed || socket.writableEnded));
});

testBoth("a script ignores proxies, and exits after its last call although a probe hangs", async (t, fakeNode) => {
  const node = await fakeNode(t, "a", { script: [unavailable, ok] });
  node.probe = hang;
  const script = `
    const client = new Client({ timeout: 600_000 });
    client.call("GET", "/").then(() => setImmediate(() => console.log(process.getActiveResourcesInfo().join())));`;
  const env = { KLATCH_NODES: node.url, http_proxy: "http://127.0.0.1:1", NODE_USE_ENV_PROXY: "1" };
  const stdout = await runScript(script, { env });
  assert.match(stdout, /^(?!.*(TCP|Timeout)).*\n$/);
});
