package klatch.common;

import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Calendar;
import java.util.Collection;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import klatch.client.Call;

/** Classifies the values of attributes, and encodes the simple ones as JSON. */
public final class Values {
    /** The numbers that are stored with the name of their class, as in <code>{"Long":"7"}</code>. */
    private static final Map<Class<?>, Function<String, Object>> NUMBERS = Map.of(
            Byte.class, Byte::valueOf,
            Short.class, Short::valueOf,
            Long.class, Long::valueOf,
            Float.class, Float::valueOf,
            Double.class, Double::valueOf,
            BigInteger.class, BigInteger::new,
            BigDecimal.class, BigDecimal::new);

    private static final List<Class<?>> MUTABLE_JDK_TYPES =
            List.of(Collection.class, Map.class, Date.class, Calendar.class, BitSet.class, Appendable.class);

    private Values() {}

    /**
     * Reports whether a value is plain: null, a String, a Boolean, or one of the JDK's immutable numbers. A plain value
     * is stored as JSON, and cannot change. Any other value is stored with Java serialization, and the application may
     * change it in place.
     */
    public static boolean isPlain(Object value) {
        return value == null
                || value instanceof String
                || value instanceof Boolean
                || value instanceof Integer
                || NUMBERS.containsKey(value.getClass());
    }

    /**
     * Reports whether a value could be changed in place. That is so for a list or an object of the application's own
     * class, but not for a string, an enum or a Locale.
     *
     * <p>Only for such a value does it matter whether two references are the same object. If two attributes hold the
     * same list, a change to one shows in both, so they must be serialized together. Two attributes that hold the same
     * string can be stored separately.
     */
    public static boolean hasIdentity(Object value) {
        if (isPlain(value) || value instanceof Enum) {
            return false;
        }
        String type = value.getClass().getName();
        if (!type.startsWith("java.") || type.startsWith("java.util.concurrent.")) {
            return true;
        }
        return !type.startsWith("java.util.Collections$Empty")
                && MUTABLE_JDK_TYPES.stream().anyMatch(mutable -> mutable.isInstance(value));
    }

    /**
     * Guesses whether an object can change. The guess is true for a collection or a map, and for an object with a
     * serialized field that is not final.
     *
     * <p>The Tomcat manager uses it to decide on a warning. If two attributes contain the same object but are
     * serialized separately, other servers get two copies of it. That is worth a warning only if the copies can change.
     */
    public static boolean looksMutable(Object value) {
        int fixed = Modifier.FINAL | Modifier.STATIC | Modifier.TRANSIENT;
        for (Class<?> type = value.getClass(); type != null; type = type.getSuperclass()) {
            if (Arrays.stream(type.getDeclaredFields()).anyMatch(field -> (field.getModifiers() & fixed) == 0)) {
                return true;
            }
        }
        return value instanceof Collection || value instanceof Map;
    }

    /**
     * Encodes a {@linkplain #isPlain plain} value as JSON. It runs no application code, so it is safe to call while
     * synchronized on a session.
     */
    public static Object encodePlain(Object value) {
        if (value instanceof Integer) {
            return BigDecimal.valueOf((Integer) value);
        }
        if (value instanceof Number) {
            return Map.of(value.getClass().getSimpleName(), value.toString());
        }
        return value == null ? Call.REMOVED : value;
    }

    /** Reverses {@link #encodePlain}. */
    public static Object decodePlain(Object json) {
        if (json instanceof BigDecimal && json.equals(BigDecimal.valueOf(((BigDecimal) json).intValue()))) {
            return ((BigDecimal) json).intValue();
        }
        for (var type : NUMBERS.entrySet()) {
            Object digits = Revision.tagged(json, type.getKey().getSimpleName());
            if (digits instanceof String) {
                return type.getValue().apply((String) digits);
            }
        }
        return json;
    }
}
