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
     * Reports whether a value is null, or an immutable string, boolean or number, which is stored as JSON. Any other
     * value is serialized, and may have been changed in place.
     */
    public static boolean isPlain(Object value) {
        return value == null
                || value instanceof String
                || value instanceof Boolean
                || value instanceof Integer
                || NUMBERS.containsKey(value.getClass());
    }

    /**
     * Reports whether it can matter that two references lead to the same object, because a change through one reference
     * shows through the other. That is so for a list or an application's class, but not for a string, an enum or a
     * Locale.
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
     * Guesses whether an object can change: it is a collection, or has a serialized field that is not final. That
     * decides whether the manager warns about an object that two attributes share.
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

    /** Encodes a {@linkplain #isPlain plain} value, which runs no application code. */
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
