"use strict";

// Compares the .d.ts files with the code: the exports, the methods of each class, and the options.

const assert = require("node:assert/strict");
const path = require("node:path");
const ts = require("typescript/sync");
const sessions = require("../lib/index.js");
const caches = require("../lib/cache/index.js");
const { Client } = require("../lib/client/client.js");

const FILES = ["index.d.ts", "cache/index.d.ts", "client/types.d.ts"].map((file) =>
  path.join(__dirname, "../lib", file),
);
using api = new ts.API();
const program = api.createProgram(FILES, { module: ts.ModuleKind.NodeNext, types: [] });
const { checker } = program.getProject();
const [sessionTypes, cacheTypes, clientTypes] = FILES.map(declarationsIn);

/** Returns the symbols that a .d.ts file exports, by name. */
function declarationsIn(file) {
  const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)));
  const resolve = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);
  return Object.fromEntries(exported.map((symbol) => [symbol.name, resolve(symbol)]));
}

function compare(what, inCode, declared) {
  const undeclared = inCode.filter((name) => !declared.includes(name));
  const missing = declared.filter((name) => !inCode.includes(name));
  assert.deepEqual({ what, undeclared, missing }, { what, undeclared: [], missing: [] });
}

function compareExports(what, module, types) {
  const values = Object.keys(types).filter((name) => types[name].flags & ts.SymbolFlags.Value);
  compare(`the exports of ${what}`, Object.keys(module), values);
}

/** Either side may leave a member to its base class, as the declarations do with express-session's `regenerate`. */
function compareMembers(object, symbol) {
  const prototype = Object.getPrototypeOf(object);
  const methods = Object.getOwnPropertyNames(prototype).filter(
    (name) => name !== "constructor" && typeof Object.getOwnPropertyDescriptor(prototype, name).value === "function",
  );
  const declared = checker.getDeclaredTypeOfSymbol(symbol).getProperties();
  const expected = declared.filter(({ name }) => ownMembers(symbol).includes(name) || methods.includes(name));
  const names = expected.map(({ name }) => name);
  compare(`the members of ${symbol.name}`, [...methods, ...names.filter((name) => name in object)], names);
}

/** Calls `create` with the required options, and notes which options it looks for. Returns its result. */
function compareOptions(symbol, required, create) {
  const read = [];
  const options = new Proxy(required, {
    get(target, name) {
      read.push(name);
      return target[name];
    },
  });
  const created = create(options);
  created.close?.();
  compare(`the options in ${symbol.name}`, read, ownMembers(symbol));
  return created;
}

function ownMembers(symbol) {
  return [...symbol.getMembers().values()]
    .filter(({ flags }) => flags & (ts.SymbolFlags.Method | ts.SymbolFlags.Property))
    .map(({ name }) => name);
}

compareExports("connect-klatch", sessions, sessionTypes);
compareExports("connect-klatch/cache", caches, cacheTypes);

process.env.KLATCH_NODES = "http://127.0.0.1:1"; // a new client probes its nodes at once
compareOptions(clientTypes.ConnectionOptions, {}, (options) => new Client(options));
const store = compareOptions(
  sessionTypes.KlatchStoreOptions,
  { application: "shop" },
  (options) => new sessions.KlatchStore(options),
);
const group = compareOptions(
  cacheTypes.KlatchCachesOptions,
  { application: "shop" },
  (options) => new caches.KlatchCaches(options),
);
const cache = compareOptions(cacheTypes.CacheOptions, {}, (options) => group.create("products", options));

compareMembers(store, sessionTypes.KlatchStore);
compareMembers(new sessions.MemoryStore(), sessionTypes.MemoryStore);
compareMembers(new sessions.KlatchError(503, "unavailable", ""), sessionTypes.KlatchError);
compareMembers(group, cacheTypes.KlatchCaches);
compareMembers(cache, cacheTypes.Cache);
compareMembers(group.createKeyvStore("keyv"), cacheTypes.KeyvStore);
