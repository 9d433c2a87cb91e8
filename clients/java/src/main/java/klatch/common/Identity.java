package klatch.common;

import java.util.HashMap;
import java.util.Map;

/** Describes to the node how a save changes a session's ID and user. A user of "" is a guest. */
public final class Identity {
    private Identity() {}

    /**
     * Returns the fields about ID and user for the body of a create, save or rotate. docs/reference/http-api.md
     * explains them, under "Following a framework's rules".
     *
     * @param storedKey the key under which the session is stored, or null for a new session
     * @param key the key that it has after the call
     */
    public static Map<String, Object> fields(Key storedKey, Key key, String previousUser, String user) {
        var fields = new HashMap<String, Object>();
        boolean hasNewKey = !key.equals(storedKey);
        if (hasNewKey) {
            fields.put("secret", key.secret());
            fields.put("clear", storedKey == null);
        }
        if (!user.equals(previousUser) || (hasNewKey && !user.isEmpty())) {
            fields.put("user", user);
        } else if (hasNewKey && storedKey != null) {
            // A new ID without a user may still be a login that klatch cannot see. Treated as one, it succeeds if the
            // form is submitted twice, and cannot undo a concurrent logout.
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
