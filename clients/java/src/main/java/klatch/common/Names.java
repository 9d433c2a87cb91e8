package klatch.common;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigInteger;
import java.net.URLEncoder;
import java.util.Arrays;
import java.util.Set;

/**
 * The names under which attributes and users are stored. The Tomcat manager keeps some data of its own in attributes,
 * such as a container login. The names of those attributes have the prefix {@link #INTERNAL}.
 */
public final class Names {
    public static final String INTERNAL = "tomcat:";
    public static final String PRINCIPAL = INTERNAL + "principal";
    public static final String AUTH_TYPE = INTERNAL + "authType";
    /**
     * The name of a pseudo-attribute that holds the session's maxInactiveInterval, so that the code for attributes also
     * tracks changes of the interval. A save sends the value as the session's idle timeout. That timeout cannot be
     * negative, so a negative interval is stored as a real attribute of this name.
     */
    public static final String TIMEOUT = INTERNAL + "timeout";
    /** The prefix of the attributes that hold the serialized stream of a {@link Group}. */
    public static final String GROUP = INTERNAL + "linked:";
    /**
     * The prefix of the attributes that record an original name. If the node would refuse an attribute's name, as for
     * its length, the attribute is stored under a hash. A second attribute, named with this prefix and that hash, has
     * the original name as its value.
     */
    public static final String ORIGINAL = INTERNAL + "name:";

    /**
     * Notes are the values that Tomcat keeps in a session beside its attributes (Session.setNote). A note is stored in
     * the cluster only if its name has this prefix.
     */
    public static final String NOTE_PREFIX = "klatch.";

    private static final String NOTE = INTERNAL + NOTE_PREFIX;
    private static final String ESCAPED = INTERNAL + ":";
    private static final int MAX_BYTES = 256;
    /** The names that cannot be a segment of a URL's path. */
    private static final Set<String> UNROUTABLE = Set.of(".", "..", "/");

    private Names() {}

    /**
     * Returns the stored name of an application's attribute. That is the name itself, unless the name is empty or
     * begins with {@link #INTERNAL}. Such a name gets a prefix, so that it cannot collide with klatch's own attributes.
     */
    public static String escape(String name) {
        return name.isEmpty() || name.startsWith(INTERNAL) ? ESCAPED + name : name;
    }

    public static String unescape(String stored) {
        return stored.startsWith(ESCAPED) ? stored.substring(ESCAPED.length()) : stored;
    }

    /** Returns an attribute's name, or a hash if klatch would refuse the name. */
    public static String accepted(String name) {
        boolean valid = fits(name) && name.indexOf('\ufffd') < 0;
        return valid ? name : INTERNAL + Key.hash(Arrays.toString(name.chars().toArray()));
    }

    /** Returns a user's name, or a hash if klatch would refuse the name. All clients use the same hash. */
    public static String ofUser(String user) {
        if (fits(user) && !UNROUTABLE.contains(user)) {
            return user;
        }
        String wellFormed = user.replaceAll("\\p{Cs}", "\ufffd"); // Java would encode an unpaired surrogate as "?"
        return String.format("sha256:%064x", new BigInteger(1, Key.sha256(wellFormed)));
    }

    private static boolean fits(String name) {
        byte[] bytes = name.getBytes(UTF_8);
        return bytes.length <= MAX_BYTES && name.equals(new String(bytes, UTF_8)); // no unpaired surrogate
    }

    /**
     * Reports whether changes of an attribute never count as conflicts. That is so for klatch's own bookkeeping:
     * {@link #TIMEOUT}, and the Tomcat session notes that are stored in the cluster (see {@link #NOTE_PREFIX}).
     */
    public static boolean isBookkeeping(String stored) {
        return stored.equals(TIMEOUT) || stored.startsWith(NOTE);
    }

    public static boolean isInternal(String stored) {
        return stored.startsWith(INTERNAL) && !stored.startsWith(ESCAPED);
    }

    /** Returns the API's path for a user's sessions. */
    public static String sessionsPath(String user) {
        if (user == null || user.isEmpty()) {
            throw new IllegalArgumentException("user must not be null or empty");
        }
        return "/v1/users/" + URLEncoder.encode(ofUser(user), UTF_8).replace("+", "%20") + "/sessions";
    }
}
