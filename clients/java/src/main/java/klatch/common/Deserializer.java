package klatch.common;

import java.io.IOException;
import java.io.InvalidClassException;
import java.io.ObjectInputFilter;
import java.io.ObjectInputStream;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Deserializes values. Each class must pass klatch's built-in filter, the setting serialFilter, and the JVM's own
 * filter. It is thread-safe.
 */
public final class Deserializer {
    private static final String LIMITS = "maxarray=20000000";
    /**
     * Rejects the classes that well-known attacks use. It cannot stop other attacks. For that, the application must
     * list its allowed classes in serialFilter, and reject all others.
     */
    private static final String EXPLOITS = "!com.sun.org.apache.xalan.**;!org.apache.xalan.**;!com.sun.rowset.Jdbc*;"
            + "!org.apache.commons.collections.functors.*;!org.apache.commons.collections4.functors.*;"
            + "!java.rmi.server.RemoteObject;!javax.management.BadAttributeValueExpException";

    private final ObjectInputFilter filter;

    /**
     * Takes the setting serialFilter: a pattern in the syntax of jdk.serialFilter, or "".
     *
     * @throws IllegalArgumentException if the pattern is malformed
     */
    public Deserializer(String pattern) {
        filter = ObjectInputFilter.Config.createFilter(String.join(";", LIMITS, pattern, EXPLOITS));
    }

    /**
     * Parses the setting onUnreadable, which says what to do with an attribute that cannot be deserialized. It returns
     * true for "ignore", and false for "invalidate" or null.
     *
     * @throws IllegalArgumentException for any other value
     */
    public static boolean ignoresUnreadable(String action) {
        if (action != null && !action.matches("invalidate|ignore")) {
            throw new IllegalArgumentException("onUnreadable must be invalidate or ignore, not " + action);
        }
        return "ignore".equals(action);
    }

    /** Reads one value for each name from a stream that has not been used yet, and closes the stream. */
    public Map<String, Object> read(ObjectInputStream in, List<String> names)
            throws IOException, ClassNotFoundException {
        var rejected = new AtomicReference<Class<?>>();
        try (in) {
            ObjectInputFilter global = in.getObjectInputFilter();
            in.setObjectInputFilter(info -> {
                ObjectInputFilter.Status status = filter.checkInput(info);
                if (global != null && status != ObjectInputFilter.Status.REJECTED) {
                    status = global.checkInput(info);
                }
                if (status == ObjectInputFilter.Status.REJECTED) {
                    rejected.set(info.serialClass());
                }
                return status;
            });
            var values = new HashMap<String, Object>();
            for (String name : names) {
                values.put(name, in.readObject());
            }
            return values;
        } catch (InvalidClassException e) {
            if (rejected.get() == null) {
                throw e;
            }
            // A filter has rejected a class. Name that class, which the JDK's own exception does not do, so that the
            // developer knows what to allow in serialFilter.
            throw new InvalidClassException(rejected.get().getName(), "rejected by serialFilter or jdk.serialFilter");
        }
    }
}
