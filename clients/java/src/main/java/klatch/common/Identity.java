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
     * @param key the key that the session has after the call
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
            // A stored session gets a new ID, and klatch knows no user for it. This may still be a login, if the
            // application keeps its user in an attribute that klatch does not know. So mark the call as a login. The
            // node lets a login succeed if its form is submitted twice, whereas a second plain rotation would get 409.
            // The node also refuses a login that would undo a concurrent logout.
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
