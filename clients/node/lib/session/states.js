"use strict";

// The states of a Visit, which is what one request does with its session. A Visit has one state of each of these four
// kinds, and each kind changes independently of the others.

/**
 * Whether store.middleware can still set the browser's cookies.
 *
 * That matters to writes. The version cookie (`connect.sid.v`) has the version of the browser's last write, so that no
 * node serves the next request an older session. If that cookie cannot be set, a write uses `?confirm` instead, and so
 * waits until no node can serve the older session.
 *
 *     STOCK ──▶ OPEN ──▶ RESPONDED
 *       └───────────────────▲        a WebSocket's handshake, or plain `session({ store })`
 */
const ResponseState = Object.freeze({
  // store.middleware does not handle the response: the application uses plain `session({ store })`, or there is no
  // response, as in a background job. In this state, no version cookie is set. The browser's next request could thus
  // read an older session from another node, so each write waits until no node can serve that older session.
  STOCK: "stock",
  // store.middleware handles the response, and has not sent the headers yet. In this state, writes need not wait for
  // other nodes, because the version cookie will make any node return them to the browser's next request.
  OPEN: "open",
  // The headers have been sent, or the request is a WebSocket's handshake. In this state, the browser can get neither a
  // new session ID nor a new version cookie, so each write waits until no node can serve the older session.
  RESPONDED: "responded",
});

/**
 * What the request's saves have achieved so far. The state only moves forward, and each implies the earlier ones.
 *
 *     NONE ──▶ ATTEMPTED ──▶ WRITTEN ──▶ ROTATED
 */
const Progress = Object.freeze({
  NONE: 0,
  // The request has begun at least one save, which may have failed, or found nothing to write. express-session's option
  // `resave` asks for one save even of an unchanged session. From this state on, that save counts as made.
  ATTEMPTED: 1,
  // A node has accepted a write, so the browser's version cookie is out of date.
  WRITTEN: 2,
  // The session has moved to a new ID, so the browser's session cookie must be replaced or deleted.
  ROTATED: 3,
});

/**
 * What the request knows about its visitor. This state decides whether a reload carries the Klatch-Proof of the
 * request's earlier call, which shows the node that both calls belong to one request. The state only moves forward.
 *
 *     GUEST ──▶ NEW ──▶ USER
 *       └────────────────▲
 */
const Visitor = Object.freeze({
  // The request has read no user, and has created no session. In this state, a reload is sent as if by a new request,
  // without the Klatch-Proof of the earlier read.
  GUEST: 0,
  // The request is creating the visitor's first session. If space is scarce, the node keeps that session only briefly,
  // unless the visitor returns, which a crawler never does. A reload by this request must not look like a return. So
  // until the cookie has been sent, a reload carries the creation's Klatch-Proof, which identifies this request.
  NEW: 1,
  // The request has read a user, say Ann, and may still have her in `req.user`. Suppose that another request logs Ann
  // out, and this one then reloads and logs her in again. The node refuses that login only if the Klatch-Proof shows
  // that this request read Ann before the logout. So in this state, every reload carries the earlier read's proof.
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

  /**
   * Records that the request has revoked its own session, so that values set from now on move to a new session. After a
   * `regenerate`, `req.session` already is a new session, so the state stays REGENERATED.
   */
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
