"use strict";

const { checkOption } = require("../client/errors.js");

/**
 * A storage adapter for Keyv 5 and 6 (https://keyv.org), and so for cache-manager and NestJS's CacheModule.
 *
 * Keyv assigns `namespace`, which is part of each key, and is each value's tag. So `clear` spares other namespaces.
 */
class KeyvStore {
  opts = { dialect: "redis" }; // Keyv 5 calls the iterator only of the dialects that it knows
  #isUnderKeyv6 = false;
  /** @type {string | undefined} */
  #namespace;
  #cache;

  /** @param {(options: object) => InstanceType<typeof import("./cache.js").Cache>} createCache */
  constructor(createCache) {
    /** @type {(value: unknown, key: string) => string[]} */
    const tags = (value, key) => [JSON.parse(key)[0]];
    this.#cache = createCache({ tags });
  }

  /** Only Keyv 6 looks for this. Without a result, it takes this adapter for one of Keyv 5, and converts the TTLs. */
  get capabilities() {
    this.#isUnderKeyv6 = true;
    return undefined;
  }

  get namespace() {
    return this.#namespace;
  }

  /** A second Keyv would take over the keys of the first. "keyv" is the default, which NestJS replaces. */
  set namespace(name) {
    const named = new Set([this.#namespace, name].filter((other) => other && other !== "keyv"));
    checkOption(named.size < 2, `the namespaces ${[...named].join(" and ")} each need a call of createKeyvStore`);
    this.#namespace = name;
  }

  /** @param {string} key */
  async get(key) {
    return this.#cache.get(this.#keyOf(key));
  }

  /** @param {string[]} keys */
  async getMany(keys) {
    return Promise.all(keys.map((key) => this.#cache.get(this.#keyOf(key))));
  }

  /** @param {string} key */
  async has(key) {
    return (await this.get(key)) !== undefined;
  }

  /** @param {string[]} keys */
  async hasMany(keys) {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /**
   * @param {string} key
   * @param {unknown} value
   * @param {number} [ttl] in milliseconds; none if it is 0
   */
  async set(key, value, ttl) {
    if (ttl && ttl < 0) await this.delete(key);
    else await this.#cache.set(this.#keyOf(key), value, { ttl: ttl ? ttl / 1000 : undefined });
    return true;
  }

  /** @param {{ key: string, value: unknown, ttl?: number }[]} entries */
  async setMany(entries) {
    return Promise.all(entries.map(({ key, value, ttl }) => this.set(key, value, ttl)));
  }

  /** @param {string} key */
  async delete(key) {
    return this.#cache.delete(this.#keyOf(key));
  }

  /**
   * Reports for each key whether it had a value. Keyv 5 expects whether any had one.
   *
   * @param {string[]} keys
   */
  async deleteMany(keys) {
    const deleted = await Promise.all(keys.map((key) => this.delete(key)));
    return this.#isUnderKeyv6 ? deleted : deleted.includes(true);
  }

  /** Without this method, Keyv would take the cache for empty. */
  iterator() {
    throw new TypeError("klatch: a cache cannot list its keys, because the nodes know only their hashes");
  }

  async clear() {
    await this.#cache.invalidateTag(this.namespace ?? "");
  }

  /** Keyv's interface requires it. This adapter emits nothing, since its methods reject instead. */
  on() {
    return this;
  }

  /** @param {string} key */
  #keyOf(key) {
    return JSON.stringify([this.namespace ?? "", String(key)]);
  }
}

module.exports = { KeyvStore };
