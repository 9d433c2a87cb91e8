"use strict";

// Caches whose values live in this process, and are never older than an invalidation on any server.
// docs/contributing/cache-protocol.md specifies them, and index.d.ts documents their options and methods.
//
// - checks.js asks a node, once for each request (requests.js), what has been invalidated. If it can, it lets another
//   call carry that question, such as the read of the session. purges.js remembers the replies.
// - cache.js serves the values that are still valid. On a miss, it starts a flight (flight.js), which asks the key's
//   owner (owners.js), and runs the application's load function unless the owner has the value.
// - lookups.js serves the reads without a load function.
// - invalidations.js sends invalidations, and retries those that have failed.
// - writes.js sends sets and deletes to the key's owner. misses.js knows which sets follow a miss.
// - keyv.js adapts a cache to Keyv.

const { Client, carriedCheck, lendClient } = require("../client/client.js");
const { KlatchError, checkOption } = require("../client/errors.js");
const { Cache } = require("./cache.js");
const { Checks } = require("./checks.js");
const { Invalidations } = require("./invalidations.js");
const { KeyvStore } = require("./keyv.js");
const { Owners } = require("./owners.js");
const { Requests } = require("./requests.js");
const { checkName } = require("./scopes.js");
const { Writes } = require("./writes.js");

/** The caches of one application. */
class KlatchCaches {
  #application;
  #ownClient;
  #names = new Set();
  #parts;

  constructor({ application, store, ignoreErrors = false, ...connection } = {}) {
    checkName("application", application);
    checkOption(typeof ignoreErrors === "boolean", "ignoreErrors must be true or false");
    if (store === undefined) {
      this.#ownClient = new Client(connection);
    } else {
      checkOption(store?.[lendClient], "store must be a KlatchStore, or this package's MemoryStore");
      checkOption(Object.keys(connection).length === 0, `${Object.keys(connection)} cannot be combined with store`);
    }
    const client = this.#ownClient ?? store[lendClient](); // a MemoryStore has none
    const checks = new Checks(client, application);
    const owners = new Owners(client, application, checks);
    this.#application = application;
    this.#parts = {
      checks,
      requests: new Requests(checks, (req) => store?.[carriedCheck]?.(req)),
      owners,
      invalidations: new Invalidations(client, application, checks),
      writes: new Writes(client, application, checks, owners),
      ignoreErrors: ignoreErrors || !client,
      logger: client?.logger,
    };
  }

  middleware() {
    return (req, res, next) => this.#parts.requests.serve(req, res, next);
  }

  async job(fn) {
    checkOption(typeof fn === "function", "job needs a function");
    return this.#parts.requests.job(fn);
  }

  create(name, options) {
    checkName("the name of a cache", name);
    checkOption(!this.#names.has(name), `there already is a cache with the name ${name}`);
    const cache = new Cache(this.#application, name, this.#parts, options);
    this.#names.add(name);
    return cache;
  }

  createKeyvStore(name, { maxBytes, ...unknown } = {}) {
    checkOption(Object.keys(unknown).length === 0, `unknown option ${Object.keys(unknown)}`);
    return new KeyvStore((options) => this.create(name, { ...options, maxBytes }));
  }

  close() {
    this.#parts.checks.close();
    this.#parts.invalidations.close();
    this.#ownClient?.close();
  }
}

module.exports = { KlatchCaches, KlatchError };
