"use strict";

const MAX_GENERATIONS = 32_768;
const SOURCE = /^[!-~]+$/; // any other would make a session's call invalid
const HEADER = /^\d{1,15} [!-~]+( [\w-]+=\d{1,15})*$/;

/**
 * What the checks have reported, since the last one that said `reset`.
 *
 * Each invalidation raises the store's *epoch*, which becomes the *generation* of the invalidated scopes. An entry has
 * the epoch at which it was valid, so it is outdated if one of its scopes has a higher generation. Applying a reply
 * thus touches no entry, and also covers the entries that are still being fetched or loaded.
 */
class Purges {
  source; // lets a node verify that the epoch belongs to its store
  epoch;
  header; // for a carried check; undefined if only a call of `check` will do
  #floor = 0; // generations up to this epoch are unknown or forgotten
  #generations = new Map(); // by scope, roughly the oldest first

  /** Applies a reply. One that a later reply has overtaken has nothing new, and must not move the position back. */
  apply({ source, epoch, reset, everything, purged = {} }) {
    if (reset || everything) this.#floor = Math.max(this.#floor, epoch);
    if (epoch < this.epoch) return;
    if (epoch !== this.epoch || source !== this.source) {
      this.source = source;
      this.epoch = epoch;
      this.header = SOURCE.test(source) ? `${epoch} ${source}` : undefined;
    }
    for (const scope in purged) {
      this.#generations.delete(scope);
      this.#generations.set(scope, purged[scope]);
    }
    if (this.#generations.size > MAX_GENERATIONS) this.#forgetOldest();
  }

  /**
   * Reports whether an entry has survived all known invalidations. If so, it raises the entry's epoch, so that an entry
   * in use outlives the forgetting of old generations.
   */
  advance(entry) {
    if (entry.purges !== this || entry.epoch < this.#floor) return false;
    if (entry.epoch >= this.epoch) return true;
    if (entry.scopes.some((scope) => this.#generations.get(scope) > entry.epoch)) return false;
    entry.epoch = this.epoch;
    return true;
  }

  // Forgets many generations at a time, because each iteration of a Map first skips over its deleted entries.
  #forgetOldest() {
    for (const [scope, generation] of this.#generations) {
      if (this.#generations.size <= 0.9 * MAX_GENERATIONS) return;
      this.#generations.delete(scope);
      this.#floor = Math.max(this.#floor, generation);
    }
  }
}

/** Returns the reply in the response's header of a carried check, or undefined if there is none. */
function parseHeader(header) {
  if (typeof header !== "string" || !HEADER.test(header)) return undefined;
  const [epoch, source, ...pairs] = header.split(" ");
  const purged = {};
  for (const pair of pairs) {
    const [scope, generation] = pair.split("=");
    purged[scope] = Number(generation);
  }
  return { source, epoch: Number(epoch), purged };
}

module.exports = { Purges, parseHeader };
