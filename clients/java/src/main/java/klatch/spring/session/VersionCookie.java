package klatch.spring.session;

import java.util.regex.Pattern;
import java.util.stream.Stream;
import klatch.common.Key;

/**
 * The cookie, such as SESSION.v, that has the session's version after the browser's last write. When the browser's next
 * request loads the session, it passes that version to the node, and the node returns no older state.
 *
 * <p>A browser may send the version cookies of several applications. This class cannot pick the right one by name,
 * because Spring does not reveal the name of its session cookie. So the value also says to which session it belongs: it
 * is the version, a dot, and the first characters of the session's {@linkplain Key#id hash}.
 */
final class VersionCookie {
    /** What follows the name of the session cookie. */
    static final String SUFFIX = ".v";

    private static final Pattern VALUE = Pattern.compile("([0-9]{1,18})\\.(.+)");

    private VersionCookie() {}

    static String format(long version, Key key) {
        return version + "." + tag(key);
    }

    /** Returns the highest version among those cookie values that belong to the given session, or 0. */
    static long parse(Stream<String> values, Key key) {
        return values.map(VALUE::matcher)
                .filter(value -> value.matches() && value.group(2).equals(tag(key)))
                .mapToLong(value -> Long.parseLong(value.group(1)))
                .max()
                .orElse(0);
    }

    /**
     * Turns the Set-Cookie header of a session cookie into one for this cookie, with the same path, domain and flags.
     */
    static String header(String sessionCookie, String value) {
        return sessionCookie.replaceFirst("=[^;]*", SUFFIX + "=" + value);
    }

    private static String tag(Key key) {
        return key.id().substring(0, 6);
    }
}
