package klatch.tomcat;

/** The names of stored attributes. Tomcat's own state is stored beside the application's, under a prefix. */
final class Names {
    static final String INTERNAL = "tomcat:";
    static final String PRINCIPAL = INTERNAL + "principal";
    static final String AUTH_TYPE = INTERNAL + "authType";
    /** The maximum inactive interval. It is sent as the idle timeout, and stored only if it is negative. */
    static final String TIMEOUT = INTERNAL + "timeout";
    /** The prefix of each {@link Group}. */
    static final String GROUP = INTERNAL + "linked:";

    private static final String ESCAPED = INTERNAL + ":";

    private Names() {}

    /** Returns the stored name of an application's attribute. */
    static String escape(String name) {
        return name.isEmpty() || name.startsWith(INTERNAL) ? ESCAPED + name : name;
    }

    static String unescape(String stored) {
        return stored.startsWith(ESCAPED) ? stored.substring(ESCAPED.length()) : stored;
    }

    static boolean isInternal(String stored) {
        return stored.startsWith(INTERNAL) && !stored.startsWith(ESCAPED);
    }
}
