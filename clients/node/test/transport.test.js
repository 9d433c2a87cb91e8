"use strict";

// The rules for connections and WebSockets in docs/contributing/clients.md.

const assert = require("node:assert/strict");
const { AsyncLocalStorage } = require("node:async_hooks");
const { test } = require("node:test");
const { WebSocket } = require("ws");
const {
  certificate,
  connect,
  fakeBalancer,
  fakeNode,
  hang,
  json,
  ok,
  problem,
  refuse,
  reset,
  runScript,
  testBoth,
  until,
} = require("./fake-nodes.js");

const unavailable = problem(503, "store-unavailable");
const draining = (res) => res.writeHead(200, { Connection: "close" }).end("{}");
const sockets = (requests) => new Set(requests.map(({ socket }) => socket)).size;
const times = (length, call) => Promise.all(Array.from({ length }, call));
const usedSocket = (node) => node.calls.at(-1).id !== undefined;

/** Makes one attempt at the first address, and returns its status or the message of its error. */
function attempt({ client }, body, deadline) {
  const response = client.cluster.addresses[0].send({ method: "POST", path: "/", body }, { timeout: 3_000, deadline });
  return response.then(({ status }) => status).catch(({ message }) => message);
}

test("one connection carries the probes, discovery and 900 simultaneous calls", async (t) => {
  const node = await fakeNode(t, "a");
  const { read, round, pauses } = await connect(t, [node]);
  await Promise.all([times(900, read), round()]);
  assert.deepEqual([node.connections.length, node.calls.length, pauses], [1, 900, []]);
});

testBoth("slow calls hold up no others, up to a limit", async (t, fakeNode, websocket) => {
  const limit = websocket ? 512 : 64;
  const slow = [];
  const node = await fakeNode(t, "a", { script: [(res) => slow.push(res)] });
  const { read, round } = await connect(t, [node]);
  const reads = times(900, read);
  await until(() => slow.length >= limit);
  await round();
  assert.deepEqual([slow.length, sockets(node.calls)], [limit, websocket ? 1 : 64]);
  node.script = [ok];
  slow.forEach(ok);
  await reads;
});

test("of the calls that wait for room, the newest goes first", async (t) => {
  const slow = [];
  const node = await fakeNode(t, "a", { script: [(res) => slow.push(res)] });
  const rig = await connect(t, [node]);
  const calls = [times(512, rig.read)];
  await until(() => slow.length === 512);
  for (const n of [1, 2, 3]) {
    rig.now++;
    calls.push(rig.save({ body: { n } }));
  }
  node.script = [ok];
  slow.forEach(ok);
  await Promise.all(calls);
  const order = node.calls.slice(512).map(({ body }) => JSON.parse(body).n);
  assert.deepEqual(order, [3, 2, 1]);
});

test("calls that wait for a lock do not go before a newer save", async (t) => {
  const slow = [];
  const node = await fakeNode(t, "a", { script: [problem(423, "session-locked"), (res) => slow.push(res)] });
  const rig = await connect(t, [node]);
  const calls = [rig.lock()];
  await until(() => slow.length === 1);
  calls.push(times(511, rig.read));
  await until(() => slow.length === 512);

  // The waiter is refused again. While it backs off, a read takes its place, and a save arrives.
  const paused = new Promise((resolve) => (rig.onPause = resolve));
  problem(423, "session-locked")(slow.shift());
  calls.push(rig.read());
  await paused;
  await until(() => slow.length === 512);
  calls.push(rig.save());
  node.script = [ok];
  slow.forEach(ok);
  await Promise.all(calls);
  const order = node.calls.slice(-2).map(({ url }) => url.split("?")[0]);
  assert.deepEqual(order, ["/v1/session/save", "/v1/session/lock"]);
});

test("responses find their calls in any order", async (t) => {
  const replies = [];
  const node = await fakeNode(t, "a", { script: [(res, { body }) => replies.unshift(() => res.end(body))] });
  const { save } = await connect(t, [node]);
  const saves = times(20, async (_, i) => {
    const body = { text: "é\n".repeat(i * 1_000) };
    assert.deepEqual((await save({ body })).body, body);
  });
  await until(() => replies.length === 20);
  for (const reply of replies) reply();
  await saves;
});

test("canceled calls count until the node responds to them", async (t) => {
  const slow = [];
  const node = await fakeNode(t, "a", { script: [(res) => slow.push(res)] });
  const rig = await connect(t, [node]);
  times(512, () => attempt(rig));
  await until(() => slow.length === 512);
  rig.elapse(3_000);
  node.script = [ok];
  const next = attempt(rig);
  await rig.round();
  assert.deepEqual([node.calls.length, node.canceled.length], [512, 512]);
  ok(slow[0]);
  assert.deepEqual([await next, node.connections.length], [200, 1]);
});

for (const [size, body, limit] of [
  ["small", "{}", 128],
  ["large", " ".repeat(600_000), 2],
]) {
  test(`a node that pauses finds few ${size} calls in its socket, and then gets one at a time`, async (t) => {
    const node = await fakeNode(t, "a");
    const rig = await connect(t, [node]);
    await times(200, rig.read);
    node.calls.length = 0;
    node.connections[0].pause();
    for (let i = 0; i < 3; i++) {
      const attempts = times(200, () => attempt(rig, body));
      rig.now += 3_000;
      rig.elapse(3_000);
      await attempts;
    }
    node.connections[0].resume();
    await until(() => node.canceled.length >= limit);
    await rig.read();
    assert.equal(node.calls.length, limit + 1);

    const { mock } = t.mock.method(WebSocket.prototype, "send");
    const reads = times(200, rig.read);
    assert.equal(mock.callCount(), 2, "one, and one more for the prompt response");
    await reads;
    assert.equal(node.connections.length, 1);
  });
}

/** Returns a client without a connection, whose TLS handshakes hang in the balancer. */
async function stallHandshakes(t, fakeNode) {
  const { tls, ca } = certificate(t, "IP:127.0.0.1");
  const node = await fakeNode(t, "a", { tls, script: [draining, ok] });
  const balancer = await fakeBalancer(t, node);
  const rig = await connect(t, [balancer], { ca });
  await rig.read();
  balancer.node = undefined;
  balancer.connections.length = 0;
  return { node, balancer, rig };
}

testBoth("a slow handshake outlives its call, resumes TLS, and serves the next", async (t, fakeNode, websocket) => {
  const { node, balancer, rig } = await stallHandshakes(t, fakeNode);
  const attempts = times(100, () => attempt(rig));
  const dials = websocket ? 1 : 2;
  await until(() => balancer.connections.length >= dials);
  rig.elapse(6_000);
  assert.deepEqual(new Set(await attempts), new Set(["no connection in time"]));
  assert.equal(balancer.connections.length, dials);

  balancer.pass(balancer.connections[0], node);
  assert.equal(await Promise.race([attempt(rig), attempt(rig), attempt(rig)]), 200);
  assert.ok(node.calls.at(-1).socket.isSessionReused());
});

testBoth("a handshake that hangs does not keep the client from another node", async (t, fakeNode) => {
  const { node, balancer, rig } = await stallHandshakes(t, fakeNode);
  const attempts = times(2, () => attempt(rig));
  await until(() => balancer.connections.length > 0);
  rig.now += 3_000;
  rig.elapse(3_000);
  await attempts;
  balancer.node = node;
  assert.equal(await attempt(rig), 200);
  rig.elapse(7_000);
  await until(() => balancer.connections[0].resume().destroyed);
});

testBoth("the wait for a connection does not shorten the time to respond", async (t, fakeNode) => {
  const { node, balancer, rig } = await stallHandshakes(t, fakeNode);
  node.script = [
    (res) => {
      rig.elapse(2_000);
      ok(res);
    },
  ];
  const result = attempt(rig);
  await until(() => balancer.connections.length > 0);
  rig.elapse(2_000);
  balancer.pass(balancer.connections[0], node);
  assert.equal(await result, 200);
});

for (const [delay, kept] of [
  [1_000, true],
  [3_000, false],
]) {
  test(`a response ${delay} ms after a call's deadline finds its connection ${kept ? "open" : "closed"}`, async (t) => {
    let late;
    const node = await fakeNode(t, "a", { upgrade: refuse(404), script: [(res) => (late = res), ok] });
    const rig = await connect(t, [node]);
    const result = attempt(rig, undefined, performance.now() + 500);
    await until(() => late);
    rig.now += 500;
    rig.elapse(500);
    assert.equal(await result, "no response in time");
    rig.elapse(delay);
    await times(2, rig.read);
    const { socket } = node.calls[0];
    if (kept) assert.equal(socket.destroyed, false);
    else await until(() => socket.destroyed);
    ok(late);
  });
}

for (const [name, fault] of Object.entries({
  hangs(node, rig) {
    node.probe = () => rig.elapse(3_000);
    return rig.round();
  },
  "is not ready"(node, rig) {
    node.probe = json(503, {});
    return rig.round();
  },
  drains(node, rig) {
    node.script = [draining];
    return times(2, rig.read);
  },
  "fails a call"(node, rig) {
    node.script = [unavailable, ok];
    return rig.read();
  },
})) {
  testBoth(`behind a balancer, the client leaves a node that ${name}`, async (t, fakeNode) => {
    const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b")];
    const balancer = await fakeBalancer(t, a);
    const rig = await connect(t, [balancer]);
    await times(2, rig.read);
    balancer.node = b;
    await fault(a, rig);
    await until(() => a.calls.every(({ socket }) => socket.destroyed));
    b.calls.length = 0;
    await rig.read();
    assert.equal(b.calls.length, 1);
  });
}

test("a node that is slow or not ready keeps its socket until there is a better one", async (t) => {
  const node = await fakeNode(t, "a");
  const balancer = await fakeBalancer(t, node);
  const rig = await connect(t, [balancer]);
  node.probe = json(503, {});
  await rig.round();
  await until(() => node.connections[1]?.destroyed);
  await rig.read();
  balancer.node = undefined;
  node.probe = () => rig.elapse(3_000);
  await rig.round();
  await rig.read();
  assert.deepEqual([rig.states(), node.upgrades.length, sockets(node.calls)], [[" unreachable"], 1, 1]);
});

test("a node that resumes after a pause keeps its socket", async (t) => {
  const node = await fakeNode(t, "a");
  const balancer = await fakeBalancer(t, node);
  const rig = await connect(t, [balancer]);
  balancer.node = undefined;
  node.probe = () => rig.elapse(3_000);
  await rig.round().then(rig.read);
  node.probe = ok;
  await until(() => balancer.connections[1]);
  balancer.pass(balancer.connections[1], node);
  await until(() => node.connections.some((socket) => socket.destroyed));
  assert.equal(node.upgrades.length, 1);
});

test("a probe that a busy socket refuses changes nothing", async (t) => {
  const [a, b] = [await fakeNode(t, "a"), await fakeNode(t, "b")];
  a.members = [b.member];
  const { read, round, states } = await connect(t, [a]);
  a.probe = b.probe = problem(503, "overloaded");
  await round().then(read);
  assert.deepEqual([...states(), a.connections.length, b.connections.length], ["a ready", "b ready", 1, 1]);
});

test("the calls in flight finish on a draining socket", async (t) => {
  let slow;
  const node = await fakeNode(t, "a", { script: [(res) => (slow = res), draining, ok] });
  const { client, read } = await connect(t, [node]);
  const first = read();
  await read().then(read);
  draining(slow);
  await first;
  await until(() => slow.socket.destroyed);
  assert.deepEqual([sockets(node.calls), client.health().retries], [2, 0]);
});

test("a stranger who takes over the address of a hung member gets no token", async (t) => {
  const [a, b, stranger] = await Promise.all([..."abx"].map((id) => fakeNode(t, id)));
  const address = await fakeBalancer(t, b);
  a.members = [{ ...b.member, address: new URL(address.url).host }];
  const rig = await connect(t, [a], { token: "token" });
  address.node = stranger;
  b.probe = () => rig.elapse(3_000);
  await rig.client.cluster.addresses[1].probe();
  await until(() => stranger.connections[0]?.destroyed);
  assert.deepEqual([stranger.upgrades, stranger.requests[0].headers.authorization], [[], undefined]);
});

for (const status of [200, 302, 400, 404, 426, 501]) {
  test(`an upgrade that gets ${status} is logged once, and tried again each minute`, async (t) => {
    const node = await fakeNode(t, "a", { upgrade: refuse(status) });
    const { read, round, refusals } = await connect(t, [node]);
    await round(59_000).then(read);
    assert.deepEqual([node.upgrades.length, usedSocket(node)], [1, false]);
    while (node.upgrades.length < 3) await round(60_000).then(read);
    node.upgrade = undefined;
    while (!usedSocket(node)) await round(60_000).then(read);
    assert.equal(refusals.length, 1);
    assert.match(refusals[0], new RegExp(`status ${status}`));
  });
}

for (const [name, upgrade, lasting] of [
  ["a proxy's 502", refuse(502), true],
  ["a proxy's 403", refuse(403), true],
  ["a reset", ({ socket }) => reset(socket), true],
  ["a node's 503", refuse(503, "application/problem+json"), false],
  ["a node's 401", refuse(401, "application/problem+json"), false],
]) {
  test(`after ${name} for an upgrade, calls use HTTP until the next probe`, async (t) => {
    const node = await fakeNode(t, "a", { upgrade });
    const { read, round, refusals } = await connect(t, [node]);
    await read();
    node.upgrade = undefined;
    await round();
    while (!usedSocket(node)) await read();
    assert.deepEqual([node.upgrades.length, refusals], [2, []]);
  });

  test(`${name} for every upgrade is ${lasting ? "a" : "no"} refusal`, async (t) => {
    const node = await fakeNode(t, "a", { upgrade });
    const { round, refusals } = await connect(t, [node]);
    while (node.upgrades.length < 6 && refusals.length === 0) await round();
    assert.equal(node.upgrades.length, lasting ? 3 : 6);
  });
}

test("a proxy that never responds to an upgrade gets HTTP requests", async (t) => {
  const node = await fakeNode(t, "a", { upgrade: hang });
  const rig = await connect(t, [node], { discovery: false });
  for (let i = 1; i <= 3; i++) {
    while (node.upgrades.length < i) await rig.round();
    rig.elapse(10_000);
  }
  await rig.read();
  assert.equal(rig.refusals.length, 1);
});

test("a socket does not keep the context of the request that opened it", async (t) => {
  const storage = new AsyncLocalStorage();
  const node = await fakeNode(t, "a", { script: [draining, ok] });
  const contexts = new Set();
  const { emit } = WebSocket.prototype;
  t.mock.method(WebSocket.prototype, "emit", function (...args) {
    contexts.add(storage.getStore());
    return emit.apply(this, args);
  });
  await storage.run("request", async () => {
    const { read } = await connect(t, [node]);
    await read().then(read);
    assert.equal(storage.getStore(), "request");
  });
  assert.deepEqual([node.upgrades.length, [...contexts]], [2, [undefined]]);
});

test("importing and using the package changes nothing global", async (t) => {
  const node = await fakeNode(t, "a");
  const setup = `
    require("express-session");
    const shared = [globalThis, process, Error, Object.prototype, Promise.prototype, dns, net, tls, http, https,
      net.Socket.prototype, http.Agent.prototype, http.ServerResponse.prototype, http.globalAgent, https.globalAgent];
    const snapshot = () => shared.map(Object.getOwnPropertyDescriptors);
    void [Blob, performance, util, assert, snapshot()]; // Node.js defines some globals when they are first read
    const before = snapshot()`;
  const script = `
    require("connect-klatch");
    await new Client({ logger: { info() {}, warn() {} } }).call("GET", "/");
    const changed = snapshot().flatMap((after, i) =>
      Reflect.ownKeys(after).filter((key) => !util.isDeepStrictEqual(after[key], before[i][key])));
    assert.deepEqual(changed.filter((key) => key !== "module"), []); // node -e resets that one
    await fetch(process.env.KLATCH_NODES, { method: "POST", body: "{}", headers: { "Content-Length": "2" } });`;
  await runScript(script, { setup, env: { KLATCH_NODES: node.url } });
});

test("importing the package leaves no resource for jest --detectOpenHandles to report", async () => {
  const setup = `
    const open = new Map();
    const init = (id, type) => !["PROMISE", "DNSCHANNEL"].includes(type) && open.set(id, type); // as in Jest
    void [process.stdout, process.stderr, require("express-session")];
    async_hooks.createHook({ init, destroy: (id) => open.delete(id) }).enable()`;
  const script = `require("connect-klatch"); setImmediate(() => console.log([...open.values()].join()));`;
  assert.equal(await runScript(script, { setup }), "Immediate\n");
});

testBoth("with OpenTelemetry, an idle client makes no spans, and a call continues its trace", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  node.members = [{ id: "unreachable", address: "localhost:1" }];
  const setup = `
    const { context, propagation, trace } = require("@opentelemetry/api");
    const { AlwaysOnSampler, TracerProvider } = require("@opentelemetry/sdk-trace");
    const { AsyncLocalStorageContextManager } = require("@opentelemetry/context-async-hooks");
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    const { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } = require("@opentelemetry/core");
    const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
    propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
    const spans = [];
    const recorder = { onStart: ({ name }) => spans.push(name), onEnd() {} };
    trace.setGlobalTracerProvider(new TracerProvider({ sampler: new AlwaysOnSampler(), spanProcessors: [recorder] }));
    new (require("@opentelemetry/instrumentation-dns").DnsInstrumentation)();
    new (require("@opentelemetry/instrumentation-http").HttpInstrumentation)();
    new (require("@opentelemetry/instrumentation-net").NetInstrumentation)()`;
  const script = `
    const client = new Client({ timeout: 600_000 });
    for (let i = 0; i < 3; i++) {
      client.cluster.refresh();
      while (client.cluster.busy) await timers.promises.setTimeout(1);
    }
    const idle = [...spans];
    const traces = await Promise.all(Array.from({ length: 20 }, async (_, i) => {
      const span = trace.getTracer("test").startSpan("page");
      const parent = propagation.setBaggage(context.active(), propagation.createBaggage({ a: { value: "b" } }));
      await context.with(trace.setSpan(parent, span), () => client.call("GET", "/" + i));
      return span.spanContext().traceId;
    }));
    await require("node:dns/promises").lookup("localhost");
    await events.once(require("node:http").get("http://127.0.0.1:1"), "error");
    console.log(JSON.stringify({ idle, traces, spans }));`;
  const env = { KLATCH_NODES: `http://localhost:${node.port}` };
  const { idle, traces, spans } = JSON.parse(await runScript(script, { setup, env }));
  assert.deepEqual(idle, []);
  assert.deepEqual(new Set(spans), new Set(["page", "dns.lookup", "GET", "tcp.connect"]), "all are instrumented");
  for (const { id, url, headers } of node.calls) {
    assert.equal(headers.traceparent.split("-")[1], traces[url.slice(1)]);
    if (id) assert.equal(headers.baggage, undefined);
  }
});

testBoth("a call has the W3C headers with any global propagator, but no empty tracestate", async (t, fakeNode) => {
  const node = await fakeNode(t, "a");
  const setup = `
    const { context, createTraceState, propagation, trace } = require("@opentelemetry/api");
    const { AsyncLocalStorageContextManager } = require("@opentelemetry/context-async-hooks");
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    propagation.setGlobalPropagator({ inject() { throw new Error("a bug") } })`;
  const script = `
    const client = new Client({ timeout: 600_000 });
    const ids = { traceId: "a".repeat(32), spanId: "b".repeat(16), traceFlags: 1 };
    for (let i = 0; i < 20; i++) {
      const traceState = createTraceState(i % 2 ? "a=b" : "invalid");
      const parent = trace.setSpanContext(context.active(), { ...ids, traceState });
      await context.with(parent, () => client.call("GET", "/" + i));
    }`;
  await runScript(script, { setup, env: { KLATCH_NODES: node.url } });
  assert.equal(node.calls.length, 20);
  for (const { url, headers } of node.calls) {
    assert.equal(headers.traceparent, `00-${"a".repeat(32)}-${"b".repeat(16)}-01`);
    assert.equal(headers.tracestate, url.slice(1) % 2 ? "a=b" : undefined);
  }
});

test("a bundler may replace the missing OpenTelemetry packages with empty modules", async (t) => {
  const node = await fakeNode(t, "a");
  for (const names of [["core"], ["api", "core"]]) {
    const setup = `for (const name of ${JSON.stringify(names)})
      require.cache[require.resolve("@opentelemetry/" + name)] = { loaded: true, exports: {} }`;
    const script = `await new Client({ timeout: 60_000 }).call("GET", "/")`;
    await runScript(script, { setup, env: { KLATCH_NODES: node.url } });
  }
});
