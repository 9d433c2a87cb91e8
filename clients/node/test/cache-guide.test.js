"use strict";

// Runs the cache's example in docs/frameworks/express.md. On Express 4, an unhandled error would end the process.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const path = require("node:path");
const { test } = require("node:test");
const { MemoryStore } = require("connect-klatch");
const { KlatchCaches } = require("connect-klatch/cache");
const { listen, send } = require("./site.js");

const guide = readFileSync(path.join(__dirname, "../../../docs/frameworks/express.md"), "utf8");
const example = /\n## Cache\n[^]*?```js\nimport .*\n([^`]+)```/.exec(guide)[1];

for (const name of ["express4", "express"]) {
  test(`the guide's example survives a bad ID, a missing category and a failing database on ${name}`, async (t) => {
    const express = require(name);
    const app = express().set("env", "test");
    const rows = { 1: { category: "tea" }, 2: { category: null }, 3: {}, 4: null };
    const db = {
      product: async (id) => (id in rows ? rows[id] : Promise.reject(new Error("no database"))),
      updateProduct: () => Promise.reject(new Error("no database")),
    };
    const given = { KlatchCaches, app, db, express, store: new MemoryStore() };
    new Function(...Object.keys(given), example)(...Object.values(given));

    const url = await listen(t, app);
    const statusOf = async (id, method) => (await send(`${url}/products/${id}`, { method })).status;
    for (const id of Object.keys(rows)) assert.equal(await statusOf(id), 200);
    assert.deepEqual([await statusOf("abc"), await statusOf("abc", "PUT")], [404, 404]);
    assert.deepEqual([await statusOf(5), await statusOf(1, "PUT")], [500, 500]);
  });
}
