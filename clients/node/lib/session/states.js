"use strict";

// The states of a Visit, which is what one request does with its session. A Visit has one state of each of these four
// kinds, and each kind changes independently of the others.

/**
 * Who can still set the browser's cookies.
 *
 *     STOCK ──▶ OPEN ──▶ RESPONDED
 *       └───────────────────▲        a WebSocket's handshake
 */
const ResponseState = Object.freeze({
  // express-session sets the cookie, or there is no response. No version cookie tells the browser's next request about
  // a write, so each write waits until the other nodes have confirmed it.
  STOCK: "stock",
  // store.middleware will set the cookies, including the version cookie, so writes need no confirmation.
  OPEN: "open",
  // It is too late for cookies. The browser cannot get a new session ID, and writes wait for confirmation again.
  RESPONDED: "responded",
});

/**
 * What the request's saves have achieved so far. The state only moves forward, and each implies the earlier ones.
 *
 *     NONE ──▶ ATTEMPTED ──▶ WRITTEN ──▶ ROTATED
 */
const Progress = Object.freeze({
  NONE: 0,
  // A save has begun, though it may have failed, or found nothing to write. The option `resave` causes no second save.
  ATTEMPTED: 1,
  // A node has accepted a write, so the browser's version cookie is out of date.
  WRITTEN: 2,
  // The session has moved to a new ID, so the browser's session cookie must be replaced or deleted.
  ROTATED: 3,
});

/**
 * Who the visitor is. This state decides whether a reload carries the Klatch-Proof of the request's earlier read. The
 * proof shows the node that the reload and the earlier read belong to one request. The state only moves forward.
 *
 *     GUEST ──▶ NEW ──▶ USER
 *       └────────────────▲
 */
const Visitor = Object.freeze({
  // The request has read no user, so a reload needs no Klatch-Proof.
  GUEST: 0,
  // The request is creating the visitor's session. Until the response has sent the cookie, a reload needs the
  // Klatch-Proof of the creation. The node would take a read without it for the visitor's return, and keep a crawler's
  // session for its full lifetime.
  NEW: 1,
  // The request has read a user, and may still have him in `req.user`. Every reload needs the Klatch-Proof of the
  // earlier read. Suppose that another request logs the user out, and this one then reloads and logs him in again.
  // Without the proof, the node would not know that this request had read the user, and would let it undo the logout.
  USER: 2,
});

/**
 * What a logout or a `regenerate` has left for the rest of the request to do.
 *
 *     event                                    from                 to
 *     a save removes the user                  CURRENT              USER_REMOVED
 *     the request revokes its own session      all but REGENERATED  REVOKED
 *     `req.session` gets a new ID              any                  REGENERATED
 *     the node accepts a write or a deletion   REGENERATED          CURRENT
 *     the node accepts a new ID                any                  CURRENT
 *
 * A request begins in CURRENT, in which nothing is left to do.
 *
 * In USER_REMOVED, the session lives on without its user, as in the middle of Passport's `logout`. A `regenerate` then
 * deletes it at once, so that the old cookie gets no grace period.
 *
 * In REVOKED, `logoutEverywhere` or `logoutSession` has ended the session, but `req.session` still has its values.
 * What the request sets from then on, such as a flash message, goes to a new session without a user.
 *
 * In REGENERATED, `req.session` has a new ID that the node does not know yet. The next save ends the old ID and starts
 * the new one in a single rotation. If no save follows, the old session must be deleted before the response is sent.
 */
class Identity {
  #state = "CURRENT";
  #before; // in REVOKED, the attributes at the revocation; in REGENERATED, the old `req.session`; otherwise undefined

  get userRemoved() {
    return this.#state === "USER_REMOVED";
  }

  /** In REVOKED, the attributes that `req.session` had at the revocation. Otherwise undefined. */
  get revokedAttributes() {
    return this.#state === "REVOKED" ? this.#before : undefined;
  }

  /** In REGENERATED, the session object that was replaced. Otherwise undefined. */
  get oldSession() {
    return this.#state === "REGENERATED" ? this.#before : undefined;
  }

  onUserRemoved() {
    if (this.#state === "CURRENT") this.#become("USER_REMOVED");
  }

  /** After a `regenerate`, `req.session` is already a new session, so a revocation leaves nothing to move. */
  onRevoked(attributes) {
    if (this.#state !== "REGENERATED") this.#become("REVOKED", attributes);
  }

  onRegenerated(oldSession) {
    this.#become("REGENERATED", oldSession);
  }

  onWrittenOrDeleted() {
    if (this.#state === "REGENERATED") this.#become("CURRENT");
  }

  onSavedUnderNewId() {
    this.#become("CURRENT");
  }

  #become(state, before) {
    this.#state = state;
    this.#before = before;
  }
}

module.exports = { Identity, Progress, ResponseState, Visitor };
