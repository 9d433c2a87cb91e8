"use strict";

const assert = require("node:assert/strict");
const { readFileSync, readdirSync } = require("node:fs");
const path = require("node:path");
const { test } = require("node:test");

const CLIENT = path.join(__dirname, "../lib/client");
const ALLOWED = /^(\.\/[\w-]+\.js|node:.+|ws|@opentelemetry\/.+)$/;

test("the connection to the cluster imports nothing from the session store or from Express", () => {
  const imports = readdirSync(CLIENT).flatMap((file) => {
    const source = readFileSync(path.join(CLIENT, file), "utf8");
    return [...source.matchAll(/\b(?:require|import)\("(.+?)"\)/g)].map(([, name]) => ({ file, name }));
  });
  assert.ok(imports.length > 0);
  const forbidden = imports.filter(({ name }) => !ALLOWED.test(name));
  assert.deepEqual(forbidden, []);
});
