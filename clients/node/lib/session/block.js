"use strict";

const { KlatchError } = require("../client/errors.js");
const { equal, isModified, toAttributes, toWrites } = require("./attributes.js");
const { restoreCookie } = require("./cookies.js");
const { observerOf } = require("./observer.js");
const { unlessEnded } = require("./response.js");

const MAX_READS = 5;

/** A locked block, which is one call of `store.withLock`. Its steps are in docs/contributing/clients.md#locking. */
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

  /**
   * Calls `fn` under the lock, and then saves, even if `fn` has thrown. If the save fails too, this method throws the
   * error of `fn`, and passes the save's error to `onError`.
   */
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

  /**
   * Takes the lock, and brings `req.session` up to date. The request may have unsaved changes from before the block,
   * which this class calls its earlier changes. If another request has changed the session meanwhile, the node decides
   * which of the earlier changes are kept.
   */
  async #lock() {
    const visit = this.#visit;
    while (visit.pending) await visit.pending;
    this.#checkNotEnded();
    if (visit.stored.hasLock) return visit.stored.checkLock();
    // After a `regenerate`, save first. The block must lock the new ID, which the node does not know yet.
    if (visit.stored.exists && visit.regenerated) await this.#saveEarlierChanges();

    // One read is usually enough, or two if earlier changes have to be saved. More are needed only if other code of
    // this request, such as another branch of a Promise.all, changes the session during these calls.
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

  /**
   * Reports whether the result of a dry run can still be used. A dry run is a save that the node validates without
   * writing anything. `version` is the stored session's version at the dry run, and `attributes` are the values that
   * `req.session` had at that time. `latest` is the session as it was read under the lock.
   *
   * The result is usable if the dry run and `latest` have the same version, and no other code of this request has
   * changed, saved or regenerated `req.session` during the dry run.
   */
  #stillHolds({ version, attributes }, latest) {
    if (this.#visit.pending || this.#visit.regenerated || version !== latest.version) return false;
    return equal(toAttributes(this.#req.session, attributes), attributes);
  }

  /**
   * Gives `req.session` the values of `latest`, which is the session as it was read under the lock. `req.session` stays
   * the same object, because the application may hold a reference to it.
   *
   * `keep` names the attributes that the request has changed before the block, and that the node has validated without
   * writing them (a dry run). Those attributes keep the request's own values, which are in `attributes`, and are saved
   * at the end of the block.
   */
  #reload(latest, { keep = [], attributes } = {}) {
    const writes = toWrites(keep, attributes);
    const merged = { ...latest.attributes, ...writes.attributes };
    for (const name of writes.delete) delete merged[name];
    this.#adopt(latest);
    this.#visit.reads = observerOf(this.#req.session).reset(merged);
  }

  /**
   * Prepares the locked block if the request has unsaved changes from before the block, and no other request has
   * changed the session. Those changes stay in `req.session`, and are saved at the end of the block, together with the
   * block's.
   *
   * Saving them before the block could fail other requests. Suppose that a middleware sets a timestamp in every
   * request, and the block refreshes a token:
   *
   * 1. This request saves its timestamp.
   * 2. A POST loads that timestamp with the old token, reads the token, and sets its own timestamp.
   * 3. The block saves the new token.
   * 4. The POST's save loses, because the token that it has read has changed.
   *
   * The node still serves a losing POST if every attribute that it writes has also been changed by another request
   * since the POST's load. Here the timestamp has not changed since step 2, so the POST gets 409. If the timestamp is
   * saved in step 3 instead, the POST is served.
   */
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

  /**
   * Saves what the request has changed before the block. With `dryRun`, the node only validates the changes, and this
   * method returns the result. Some changes, such as a login, cannot be validated without being written. They are saved
   * despite `dryRun`, and the method returns undefined.
   */
  async #saveEarlierChanges({ dryRun } = {}) {
    while (this.#visit.pending) await this.#visit.pending;
    this.#checkNotEnded();
    if (!this.#hasEarlierChanges()) return;
    // After a conflict, the node serves a GET without its changes only if it knows the response's status. The real
    // status is not known yet, so assume 200.
    this.#visit.status = 200;
    let validated;
    if (dryRun) this.#visit.onDryRun = (result) => (validated = result);
    const saving = this.#save();
    // Visit.save has already copied `onDryRun`. Unset it, or the request's other saves would become dry runs too.
    this.#visit.onDryRun = undefined;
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

  /**
   * Reports whether the request has unsaved changes from before the block. Changes that were made under a lock that has
   * since been lost do not count, because they can never be saved.
   */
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
