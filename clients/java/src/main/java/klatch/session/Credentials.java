package klatch.session;

import klatch.client.Call;
import klatch.client.Reply;
import klatch.common.Key;

/**
 * What a request tells the node about its past: which session it came with, what it has read, and which session it has
 * deleted. The node needs those facts to keep a login from undoing a logout:
 *
 * <ol>
 *   <li>A slow request reads Ann's session.
 *   <li>Ann logs out in another tab.
 *   <li>The slow request calls {@code invalidate()}, and logs Ann in again.
 * </ol>
 *
 * <p>This object outlasts {@code invalidate()}. So the login in step 3 still tells the node that its request has read
 * the session before the logout, and the node refuses the login.
 */
public final class Credentials {
    /** The key in the request's cookie, or null. */
    public volatile Key requestedKey;
    /** The key of the session that this request has deleted from the cluster, or null. */
    public volatile Key deletedKey;
    /**
     * The last Klatch-Proof header that the request has received, or null. A proof is a token in which the node records
     * what the request has read. The request sends it back with each call.
     */
    public volatile String proof;

    /** Whether the application has changed the ID of the request's current session. */
    private volatile boolean changedId;

    /** Notes that the application has changed the session's ID. That counts as a login, even if klatch sees no user. */
    public void idChanged() {
        changedId = true;
    }

    /** Notes that the request has started another session. */
    public void sessionCreated() {
        changedId = false;
    }

    public void update(Reply reply) {
        if (reply.proof() != null) {
            proof = reply.proof();
        }
    }

    /**
     * Forgets that the request has read and deleted a session. It is called after klatch itself has deleted a session
     * that cannot be deserialized. Otherwise the node could mistake that deletion for a logout, and refuse a later
     * login in this request, since a login must not undo a logout.
     */
    public void forgetSession() {
        proof = null;
        deletedKey = null;
    }

    /**
     * Returns the call that stores a new session, without its body.
     *
     * @param user the session's user, or "" for a guest
     * @param forVisitor true if a web request creates the session. The node may then expire a guest's session early,
     *     unless the visitor returns. It is false outside a web request, as when sessions are imported from another
     *     store: their visitors may be away for days.
     */
    Call creation(Key key, String user, boolean forVisitor) {
        Key previous = previousKey();
        if (previous != null && logsIn(user)) {
            // Send a login as a rotation of the browser's previous session, even if that session has ended. A rotation
            // carries the previous secret, which the node needs to detect that the same browser has logged in or out in
            // a concurrent request.
            return new Call("POST /v1/session/rotate", previous.secret());
        }
        String deadSecret = replacesDeadCookie(user) ? previous.secret() : null;
        Call call = new Call("POST /v1/sessions", deadSecret).affinity(key.secret());
        return forVisitor ? call.prefer("first-visit") : call;
    }

    /**
     * Reports whether a new session is for a guest who has sent a dead cookie: one for which no session was found.
     *
     * <p>The cookie may be dead because Ann has just logged in on another tab. The new guest cookie would then
     * overwrite her login's cookie in the browser, so in that case the node refuses the {@link #creation}.
     *
     * <p>If the result is true, the caller must add a snapshot that describes the request to the creation. After a
     * refusal, the node decides from that whether the request is still served, or gets 409.
     */
    boolean replacesDeadCookie(String user) {
        return !logsIn(user) && previousKey() != null && proof == null;
    }

    /** Reports whether creating a session with the given user, or "", is a login. */
    public boolean logsIn(String user) {
        return !user.isEmpty() || changedId;
    }

    /** Reports whether a {@link #creation} is sent as a rotation only because the application has changed the ID. */
    boolean rotatesGuest() {
        return changedId && previousKey() != null;
    }

    private Key previousKey() {
        return deletedKey == null ? requestedKey : deletedKey;
    }
}
