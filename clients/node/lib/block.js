"use strict";

const { equal, isModified, toAttributes } = require("./attributes.js");
const { restoreCookie } = require("./cookies.js");
const { KlatchError } = require("./errors.js");
const { observerOf } = require("./observer.js");

const MAX_LOCK_ATTEMPTS = 5;

/** One call of `store.withLock`. docs/reference/clients.md#locking has its steps. */
class Block {
  #req;
  #res; // a socket may have none
  #visit;
  #onReload;
  #onError;

  constructor({ req, res, visit }, { onReload, onError }) {
    this.#req = req;
    this.#res = res;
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
      this.#visit.unlock(this);
    }
  }

  async #lock() {
    const visit = this.#visit;
    for (let attempt = 0; attempt < MAX_LOCK_ATTEMPTS; attempt++) {
      while (visit.pending) await visit.pending;
      if (this.#hasEnded()) throw new KlatchError(409, "session-gone", "the request has ended its session");
      if (visit.stored.hasLock) return visit.stored.checkLock();
      if (!visit.stored.exists) return;
      if (this.#hasEarlierChanges()) await this.#saveEarlierChanges();
      const ongoing = this.#res?.writableEnded === false && !visit.upgraded;
      const latest = await visit.lockLatest(ongoing, this.#onError);

      // Other code of this request may have changed the session during the wait. Reloading would lose those changes,
      // and klatch would not validate them under the lock.
      const interfered = visit.pending || this.#hasEnded() || this.#hasEarlierChanges();
      if (!interfered && latest.id === visit.stored.id) return this.#reload(latest);
      latest.unlock();
    }
    throw new KlatchError(409, "conflict", "the request keeps changing its session while withLock waits for the lock");
  }

  /** Updates `req.session` in place, because the application may hold a reference to it. */
  #reload(latest) {
    const { session } = this.#req;
    const previous = this.#visit.stored;
    if (equal(latest.attributes.cookie, previous.attributes.cookie)) latest.expires = previous.expires;
    else session.cookie = restoreCookie(latest.toCookie());
    this.#visit.adopt(latest);
    this.#visit.reads = observerOf(session).reset(latest.attributes);
    this.#onReload(session, latest);
  }

  async #saveEarlierChanges() {
    this.#visit.status = 200; // so that a conflict drops the changes of a GET, instead of failing it
    try {
      await this.#save();
    } finally {
      this.#visit.status = undefined;
    }
  }

  async #commit() {
    const visit = this.#visit;
    while (visit.pending) await visit.pending;
    visit.removeHolder(this);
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
    return Boolean(regenerated) || isModified(known, toAttributes(this.#req.session, known));
  }

  #hasEnded() {
    const { session } = this.#req;
    const { stored } = this.#visit;
    return !session || (stored.ended && stored.id === session.id);
  }
}

module.exports = { Block };
