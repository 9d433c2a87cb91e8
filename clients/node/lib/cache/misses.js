"use strict";

const MAX_SCOPES = 32_768; // a request that streams for hours forgets its oldest misses and changes

/**
 * @typedef {InstanceType<typeof import("./check.js").Check>} Check
 * @typedef {{ check: Check, item: { failed?: boolean, epoch?: number, purges?: object } }} Miss `check` is the one that
 * has covered the read, and `item` the node's response
 */

/**
 * The keys that one request has read without a load function, and has not found. A set of such a key may be a load that
 * a delete has overtaken, so its owner must know since when deletes count; see
 * docs/contributing/cache-protocol.md#writes.
 */
class Misses {
  /** @type {Map<string, Miss>} */
  #misses = new Map(); // by the scope of the key
  /** @type {Map<string, Check | undefined>} */
  #changes = new Map(); // the scopes that the request has itself deleted or invalidated
  #hasForgotten = false; // a miss, so that any set may be an old load

  /**
   * @param {string} key its scope
   * @param {Miss} miss
   */
  add(key, miss) {
    const earlier = this.#misses.get(key)?.item;
    if (earlier?.purges) miss.item = earlier; // the value may come from a load that began then
    if (remember(this.#misses, key, miss)) this.#hasForgotten = true;
  }

  /**
   * Records the request's own delete or invalidation, which must not drop its later set. `checkAgain` is called only if
   * there are misses already, because a later miss comes with a later check.
   *
   * @param {string[]} scopes
   * @param {() => Check} checkAgain
   */
  noteChange(scopes, checkAgain) {
    const check = this.#misses.size > 0 || this.#hasForgotten ? checkAgain() : undefined;
    for (const scope of scopes) remember(this.#changes, scope, check);
  }

  /**
   * Forgets the miss of a key that is being set. Returns the check after which deletes count, and the miss's
   * item; or undefined if there was no miss.
   *
   * @param {string[]} scopes of the cache, the key and the value's tags
   * @param {Check | undefined} firstCheck of the request, unless that has ended long ago
   */
  take(scopes, firstCheck) {
    const forgotten = this.#hasForgotten && firstCheck ? { check: firstCheck, item: {} } : undefined;
    const miss = this.#misses.get(scopes[1]) ?? forgotten;
    if (!miss) return undefined;
    this.#misses.delete(scopes[1]);
    const changed = scopes.filter((scope) => this.#changes.has(scope));
    // A delete by the previous holder of the session's lock or turn must not drop the set either.
    let since = changed.length === 0 && firstCheck?.grants === miss.check.grants ? firstCheck : miss.check;
    for (const check of changed.map((scope) => this.#changes.get(scope))) {
      if (check && check.serial > since.serial) since = check;
    }
    return { since, item: miss.item };
  }
}

/**
 * Returns whether older entries had to make room.
 *
 * @template T
 * @param {Map<string, T>} map
 * @param {string} scope
 * @param {T} value
 */
function remember(map, scope, value) {
  map.set(scope, value);
  if (map.size <= MAX_SCOPES) return false;
  for (const oldest of [...map.keys()].slice(0, MAX_SCOPES / 2)) map.delete(oldest);
  return true;
}

module.exports = { Misses };
