package klatch.common;

import klatch.client.Call;
import klatch.client.Reply;

/**
 * What a request has read and ended. It outlasts {@code invalidate()}, so that klatch can refuse a login that would
 * undo another request's logout.
 */
public final class Credentials {
    /** The key in the request's cookie, or null. */
    public volatile Key requestedKey;
    /** The key of the stored session that the request has ended, or null. */
    public volatile Key deletedKey;
    /** The latest Klatch-Proof, or null. */
    public volatile String proof;

    public void update(Reply reply) {
        if (reply.proof() != null) {
            proof = reply.proof();
        }
    }

    /** Makes the request count as one with a dead cookie, because the application has not seen its session. */
    public void forgetSession() {
        proof = null;
        deletedKey = null;
    }

    /** Returns the call that stores a new session, without its body. The user is "" for a guest. */
    public Call creation(Key key, String user, boolean forVisitor) {
        Key previous = previousKey();
        if (previous != null && !user.isEmpty()) {
            // Even a dead cookie tells klatch that two logins, or a login and a logout, come from one browser.
            return new Call("POST /v1/session/rotate", previous.secret());
        }
        String deadSecret = replacesDeadCookie(user) ? previous.secret() : null;
        Call call = new Call("POST /v1/sessions", deadSecret).affinity(key.secret());
        return forVisitor ? call.prefer("first-visit") : call;
    }

    /**
     * Reports whether a {@link #creation} is that of a guest whose cookie has led to no session. It loses if a login has
     * just replaced that cookie, so it needs a snapshot, by which klatch tells a page from an action.
     */
    public boolean replacesDeadCookie(String user) {
        return user.isEmpty() && previousKey() != null && proof == null;
    }

    private Key previousKey() {
        return deletedKey == null ? requestedKey : deletedKey;
    }
}
