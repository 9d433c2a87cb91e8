package klatch.common;

import klatch.client.Call;
import klatch.client.Reply;

/**
 * What a request tells the node about its past: which session it came with, what it has read, and which session it has
 * deleted.
 *
 * <p>Suppose that a slow request reads Ann's session, Ann logs out in another tab, and the request then calls
 * {@code invalidate()} and logs her in again. This object outlasts {@code invalidate()}, so the login still tells the
 * node that the request has read the session from before the logout. The node can thus refuse the login, which would
 * undo Ann's logout.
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
     * Makes the request continue as if its cookie had named no session, after an unreadable session has been deleted.
     * The user has not logged out. So if this request goes on to log in, the node must not refuse that login as one
     * that would undo a logout.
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
            // A login names the browser's previous cookie, even if that session has ended. The node can then see that
            // two overlapping logins, or a login and a logout, come from one browser.
            return new Call("POST /v1/session/rotate", previous.secret());
        }
        String deadSecret = replacesDeadCookie(user) ? previous.secret() : null;
        Call call = new Call("POST /v1/sessions", deadSecret).affinity(key.secret());
        return forVisitor ? call.prefer("first-visit") : call;
    }

    /**
     * Reports whether a {@link #creation} starts a guest's session for a request that has sent a session cookie, but
     * has found no session for it.
     *
     * <p>Ann may just have logged in on another tab, and a new cookie would overwrite her login. The node then refuses
     * the creation. The call must have a snapshot with the request's method, from which the node decides what the
     * request gets: a page is still served, while an action gets 409.
     */
    public boolean replacesDeadCookie(String user) {
        return user.isEmpty() && previousKey() != null && proof == null;
    }

    private Key previousKey() {
        return deletedKey == null ? requestedKey : deletedKey;
    }
}
