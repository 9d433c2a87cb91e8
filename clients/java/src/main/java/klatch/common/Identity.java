package klatch.common;

import java.util.HashMap;
import java.util.Map;

/** Tells the node how a save changes a session's {@link Key} and user. A user of "" is a guest. */
public final class Identity {
    private Identity() {}

    /**
     * Returns the JSON fields that set a session's secret and user, for a call that creates, saves or rotates the
     * session. docs/reference/http-api.md explains them, under "Following a framework's rules".
     *
     * @param storedKey the key under which the session is stored, or null for a new session
     * @param key the key that the session has after the call
     * @param rotatesGuest the result of {@link Credentials#rotatesGuest}
     */
    public static Map<String, Object> fields(
            Key storedKey, Key key, String previousUser, String user, boolean rotatesGuest) {
        var fields = new HashMap<String, Object>();
        boolean hasNewKey = !key.equals(storedKey);
        if (hasNewKey) {
            fields.put("secret", key.secret());
            fields.put("clear", storedKey == null);
        }
        if (!user.equals(previousUser) || (hasNewKey && !user.isEmpty())) {
            fields.put("user", user);
        } else if (hasNewKey && (storedKey != null || rotatesGuest)) {
            // The application has changed the session ID of what looks like a guest. That may be a login whose user
            // klatch cannot see, so tell the node to treat it as one. Otherwise a login form that is submitted twice
            // would get 409, and a slow login could undo a concurrent logout.
            fields.put("login", true);
        }
        if (!hasNewKey && !user.equals(previousUser) && !user.isEmpty()) {
            fields.put("keepSecret", true);
        }
        return fields;
    }

    /** Reports whether the previous user is logged out, or replaced by another. */
    public static boolean endsLogin(String previousUser, String user) {
        return !previousUser.isEmpty() && !previousUser.equals(user);
    }
}
