"use strict";

const { KlatchError } = require("../client/errors.js");
const { equal, isModified, toAttributes, toWrites } = require("./attributes.js");
const { restoreCookie } = require("./cookies.js");
const { observerOf } = require("./observer.js");
const { unlessEnded } = require("./response.js");

const MAX_READS = 5;

/** One call of `store.withLock`. docs/reference/clients.md#locking has its steps. */
class Block {
  #req;
  #res; // undefined on a socket
  #visit;
  #onReload;
  #onError;

  constructor({ req, res, visit, upgraded }, { onReload, onError }) {
    this.#req = req;
    this.#res = upgraded ? undefined : res;
    this.#visit = visit;
    this.#onReload = onReload;
    this.#onError = onError;
  }

  /** Calls `fn` under the lock, and saves. If both fail, it throws the error of `fn`, and reports the other. */
  async run(fn) {
    this.#visit.addHolder(this);
    try {
      await this.#lock();
      let result;
      try {
        result = await fn();
      } catch (error) {
        await this.#commit().catch(this.#onError);
        throw error;
      }
      await this.#commit();
      return result;
    } finally {
      await this.#visit.unlock(this);
    }
  }

  async #lock() {
    const visit = this.#visit;
    while (visit.pending) await visit.pending;
    this.#checkNotEnded();
    if (visit.stored.hasLock) return visit.stored.checkLock();
    if (visit.stored.exists && visit.regenerated) await this.#saveEarlierChanges(); // the lock must be on the new ID

    // A third read is needed only if other code of this request changes the session during these calls.
    for (let reads = 0; reads < MAX_READS; reads++) {
      if (!visit.stored.exists) return;
      const latest = await visit.readLocked(unlessEnded(this.#res), this.#onError);
      this.#checkNotEnded();
      if (!visit.pending && !visit.regenerated) {
        if (!this.#hasEarlierChanges()) return this.#reload(latest);
        if (visit.stored.hasSnapshot(latest)) return this.#keepEarlierChanges(latest);
      }
      const validated = await this.#saveEarlierChanges({ dryRun: reads === 0 });
      if (validated && this.#stillHolds(validated, latest)) return this.#reload(latest, validated);
    }
    throw new KlatchError(409, "conflict", "the request keeps changing its session while withLock reloads it");
  }

  /** Reports whether the request's other code has left the session alone since the lock and the dry run. */
  #stillHolds({ version, attributes }, latest) {
    if (this.#visit.pending || this.#visit.regenerated || version !== latest.version) return false;
    return equal(toAttributes(this.#req.session, attributes), attributes);
  }

  /**
   * Updates `req.session` in place, because the application may hold a reference to it. The names in `keep` stay as they
   * are in `attributes`, and go with the block's save.
   */
  #reload(latest, { keep = [], attributes } = {}) {
    const writes = toWrites(keep, attributes);
    const merged = { ...latest.attributes, ...writes.attributes };
    for (const name of writes.delete) delete merged[name];
    this.#adopt(latest);
    this.#visit.reads = observerOf(this.#req.session).reset(merged);
  }

  /** Leaves the changes to the block's save. A request that loaded them without the block's would get a conflict. */
  #keepEarlierChanges(latest) {
    latest.unsaved = this.#visit.stored.unsaved;
    this.#adopt(latest);
  }

  #adopt(latest) {
    const { session } = this.#req;
    const previous = this.#visit.stored;
    if (equal(latest.attributes.cookie, previous.attributes.cookie)) latest.expires = previous.expires;
    else session.cookie = restoreCookie(latest.toCookie());
    this.#visit.adopt(latest);
    this.#onReload(session, latest);
  }

  /** Returns the result of the dry run, if there was one. Some changes, such as a login, are always saved. */
  async #saveEarlierChanges({ dryRun } = {}) {
    while (this.#visit.pending) await this.#visit.pending;
    this.#checkNotEnded();
    if (!this.#hasEarlierChanges()) return;
    this.#visit.status = 200; // so that a conflict drops the changes of a GET, instead of failing it
    let validated;
    if (dryRun) this.#visit.onDryRun = (result) => (validated = result);
    const saving = this.#save();
    this.#visit.onDryRun = undefined; // the application's own saves must write
    try {
      await saving;
    } finally {
      this.#visit.status = undefined;
    }
    this.#checkNotEnded(); // a save can end the session, as when its cookie has expired
    return validated;
  }

  async #commit() {
    const visit = this.#visit;
    while (visit.pending) await visit.pending;
    if (visit.stored.hasLock) visit.removeHolder(this); // so that the save releases the lock
    if (!this.#hasEnded() && this.#hasChanges()) await this.#save();
  }

  #save() {
    return new Promise((resolve, reject) => this.#req.session.save((error) => (error ? reject(error) : resolve())));
  }

  /** Changes whose lock was lost do not count. Their save has already failed. */
  #hasEarlierChanges() {
    return !this.#visit.stored.lockError && this.#hasChanges();
  }

  #hasChanges() {
    const { stored, regenerated } = this.#visit;
    const known = stored.exists ? stored.attributes : {};
    return regenerated || isModified(known, toAttributes(this.#req.session, known));
  }

  #checkNotEnded() {
    if (this.#hasEnded()) throw new KlatchError(409, "session-gone", "the request has ended its session");
  }

  #hasEnded() {
    const { session } = this.#req;
    const { stored } = this.#visit;
    return !session || (stored.ended && stored.id === session.id);
  }
}

module.exports = { Block };
