"use strict";

// What a cached value comes back as, which tags it has, and who shares it.

const assert = require("node:assert/strict");
const { parse } = require("node:querystring");
const { Readable } = require("node:stream");
const { after, before, test } = require("node:test");
const { runInNewContext } = require("node:vm");
const { KlatchStore } = require("connect-klatch");
const { KlatchCaches } = require("connect-klatch/cache");
const { encode } = require("../lib/cache/json.js");
const { Scopes } = require("../lib/cache/scopes.js");
const { never, startProcess } = require("./cache-process.js");
const { unpackValues } = require("../lib/client/values.js");
const { mockTimeouts } = require("./fake-nodes.js");
const { send, startNode } = require("./site.js");

let node;
before(async () => (node = await startNode()));
after(() => node.stop());

const startTwo = (t, options) => Promise.all([startProcess(t, node, options), startProcess(t, node, options)]);

test("a Set, a Map, a Buffer and a typed array come back as they were", async (t) => {
  const [a, b] = await startTwo(t);
  const values = [
    { blocked: new Set([7]), icon: Buffer.from("icon"), empty: new Set() },
    new Map([[{ id: 1 }, new Set([Buffer.alloc(0), null])]]),
    Buffer.from("a slice of it").subarray(2, 7),
    [new Float64Array([0.1, NaN, 3]).subarray(1), new Uint8Array([1]), new BigInt64Array([-1n])],
    { limit: Infinity, floor: -Infinity, average: NaN, all: new Set([NaN, Infinity, null]) },
    Infinity,
  ];
  for (const [key, value] of values.entries()) {
    assert.deepEqual(await a.cache.get(key, () => value), value);
    await a.cache.set(`set ${key}`, value);
    for (const p of [a, b]) {
      assert.deepEqual([await p.cache.get(key, never), await p.cache.get(`set ${key}`)], [value, value]);
    }
  }
  (await a.cache.get(0, never)).icon.fill(0);
  assert.deepEqual(await a.cache.get(0, never), values[0]);
  assert.deepEqual(await a.cache.get("as in Jest", () => runInNewContext("({ s: new Set([7]) })")), {
    s: new Set([7]),
  });
});

test("data that looks like the stand-in for a Set stays data", async (t) => {
  const [a, b] = await startTwo(t);
  const standIn = encode(new Set([7])).slice(1);
  const lookalikes = [standIn, `{"__proto__":${standIn},${standIn.slice(1)}`, '{"type":"Buffer","data":[1]}'];
  for (const [key, value] of [...lookalikes.map((json) => JSON.parse(json)), `!${standIn}`].entries()) {
    await a.cache.get(key, () => value);
    assert.deepEqual(await b.cache.get(key, never), value);
  }
});

test("a Date comes back as a string, as from JSON on Redis", async (t) => {
  const { cache } = await startProcess(t, node);
  const at = new Date(0);
  assert.deepEqual(await cache.get(1, () => ({ at })), { at: at.toJSON() });
  assert.deepEqual(await cache.get(2, () => new Set([at])), new Set([at.toJSON()]));
});

test("a value that would lose its contents is refused, and changes nothing", async (t) => {
  const { cache } = await startProcess(t, node);
  await cache.set("k", "kept");
  class Money {
    #cents = 7;
    get cents() {
      return this.#cents;
    }
  }
  const parts = [/a/, new Error("e"), Promise.resolve(), new ArrayBuffer(1), new Map().keys(), 7n, new Money()];
  parts.push(new URLSearchParams("a=1"), new Response("body"), new Headers(), new WeakRef(t), Readable.from([]));
  for (const part of parts) {
    const refusal = { name: "TypeError", message: /property "part"/ };
    await assert.rejects(cache.set("k", [{ part }]), refusal);
    await assert.rejects(
      cache.get("other", () => ({ part })),
      refusal,
    );
  }
  await assert.rejects(cache.set("k", never), /cannot be of type Function/);
  assert.equal(await cache.get("k"), "kept");
});

test("an empty object stays empty, whatever has made it", () => {
  class Filter {}
  for (const empty of [new Filter(), Object.create(null), runInNewContext("({})"), parse("")]) {
    assert.deepEqual(JSON.parse(encode([empty, new Number(7)])), [{}, 7]);
  }
});

test("a load that reads its own key does not wait for itself, and its own result is kept", async (t) => {
  const [a, b] = await startTwo(t);
  mockTimeouts(t);
  const inner = () => a.cache.get("other", () => a.cache.get("k", () => 1));
  assert.equal(await a.cache.get("k", async () => (await inner()) + 1), 2);
  for (const p of [a, b]) assert.equal(await p.cache.get("k", never), 2);
});

test("a value without a list of tags has none", async (t) => {
  const { cache } = await startProcess(t, node, { tags: (product) => product?.tags });
  assert.deepEqual([await cache.get(1, () => null), await cache.get(1, never)], [null, null]);
});

test("plain data is shared as JSON, and a value that does not decode is a miss", async (t) => {
  assert.throws(() => JSON.parse(encode({ blocked: new Set([7]) })), SyntaxError);
  assert.deepEqual(JSON.parse(encode({ id: 7 })), { id: 7 });

  async function call(operation, body) {
    const options = { method: "POST", headers: { "Content-Type": "application/json" } };
    const text = JSON.stringify({ application: t.name, ...body });
    const response = await send(`${node.url}/v1/application-caches/${operation}`, options, text);
    assert.ok(response.status < 300, response.body);
    return JSON.parse(response.body || "{}");
  }
  const { source, epoch } = await call("check");
  const fill = (key, json) => ({ key: new Scopes(t.name, "test").ofKey(key), value: btoa(json), ttlMs: 60_000 });
  const items = [fill("text", '"shared"'), fill("user", '{"blocked":')];
  await call("fill", { cache: "test", source, epoch, since: epoch, items });

  const { cache } = await startProcess(t, node);
  assert.equal(await cache.get("text", never), "shared");
  assert.deepEqual(await cache.get("user", () => ({ blocked: new Set([7]) })), { blocked: new Set([7]) });
  assert.deepEqual(await cache.get("user", never), { blocked: new Set([7]) });
});

for (const sockets of [true, false]) {
  test(`values travel unencoded ${sockets ? "on a WebSocket" : "over HTTP"}`, async (t) => {
    const [a, b] = await Promise.all([0, 1].map(() => startProcess(t, node, {}, { sockets })));
    const values = ["Grüße 🍰", 7, "two\nlines", "\ud800", { list: [] }];
    const sent = [];
    a.delay = (operation, body) => ["put", "fill"].includes(operation) && sent.push(...body.items);
    await Promise.all(values.map((value, i) => a.cache.set(`set ${i}`, value)));
    await Promise.all(values.map((value, i) => a.cache.get(`load ${i}`, () => value)));
    assert.equal(sent.filter((item) => item.length > 0 && !("value" in item)).length, 8);

    let received = "";
    b.hold = (operation, response) => void (received += response.body);
    const keys = ["set", "load"].flatMap((kind) => values.map((_, i) => `${kind} ${i}`));
    assert.deepEqual([...(await b.cache.getMany(keys, never)).values()], [...values, ...values]);
    assert.match(received, /Grüße 🍰/);
  });
}

test("a body whose values do not match their lengths is malformed", () => {
  for (const body of ['{"items":[{"length":3}]}\nab', '{"items":[{"length":1}]}\nab', "<html>\n", "null", ""]) {
    assert.equal(unpackValues(Buffer.from(body)), undefined, body);
  }
});

test("a null tag is no tag", async (t) => {
  const [a, b] = await startTwo(t, { tags: (product) => [product?.category, "all"] });
  await a.cache.get(1, () => ({ category: null }));
  await a.cache.get(2, () => null);
  await b.cache.invalidateTag(null, [undefined, "null", "undefined"]);
  assert.deepEqual([await b.cache.get(1, never), await b.cache.get(2, never)], [{ category: null }, null]);
  await b.cache.invalidateTag("all");
  assert.equal(await a.cache.get(1), undefined);
});

test("two services with their own sessions share caches of the same name", async (t) => {
  const [shop, accounts] = ["shop", "accounts"].map((application) => {
    const store = new KlatchStore({ application, nodes: node.url, logger: { info() {}, warn() {} } });
    t.after(() => store.close());
    return new KlatchCaches({ application: "company", store }).create("users");
  });
  await shop.get("ann", () => "old");
  await accounts.invalidate("ann");
  assert.equal(await shop.get("ann", () => "new"), "new");
  assert.equal(await accounts.get("ann", never), "new");
});
