package klatch.common;

import klatch.client.Call;
import klatch.client.Reply;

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
    /** The key of the stored session that the request has ended, or null. */
    public volatile Key deletedKey;
    /**
     * The last Klatch-Proof header that the request has received, or null. The request sends it back with each call,
     * which tells the node what the request has read.
     */
    public volatile String proof;

    public void update(Reply reply) {
        if (reply.proof() != null) {
            proof = reply.proof();
        }
    }

    /**
     * Forgets that the request has read and deleted a session. It is called after klatch has deleted a session whose
     * attributes cannot be deserialized. That deletion is not the user's logout. So if this request goes on to log in,
     * the node must not refuse the login as one that would undo a logout.
     */
    public void forgetSession() {
        proof = null;
        deletedKey = null;
    }

    /**
     * Returns the call that stores a new session, without its body.
     *
     * @param user the session's user, or "" for a guest
     * @param forVisitor whether a web request creates the session. The node then treats it as a first visit, which may
     *     expire early if the visitor does not return. An import passes false, because its visitors may be away for
     *     days.
     */
    public Call creation(Key key, String user, boolean forVisitor) {
        Key previous = previousKey();
        if (previous != null && !user.isEmpty()) {
            // The new session has a user, so this is a login. Send it as a rotation of the browser's previous session,
            // even if that session has ended. From the previous secret, the node can see that two overlapping logins,
            // or a login and a logout, come from one browser.
            return new Call("POST /v1/session/rotate", previous.secret());
        }
        String deadSecret = replacesDeadCookie(user) ? previous.secret() : null;
        Call call = new Call("POST /v1/sessions", deadSecret).affinity(key.secret());
        return forVisitor ? call.prefer("first-visit") : call;
    }

    /**
     * Reports whether the {@link #creation} of a session could overwrite a concurrent login. That is so if the new
     * session is a guest's, and the request has sent a session cookie for which it has found no session.
     *
     * <p>Ann's cookie may have stopped working because she has just logged in on another tab. The cookie of a new guest
     * session would then replace the cookie of her login, so the node refuses the creation. The caller must send a
     * snapshot with the request's method, from which the node decides what a refused request gets: a GET or HEAD is
     * still served, while an action, such as a POST, gets 409.
     */
    public boolean replacesDeadCookie(String user) {
        return user.isEmpty() && previousKey() != null && proof == null;
    }

    private Key previousKey() {
        return deletedKey == null ? requestedKey : deletedKey;
    }
}
