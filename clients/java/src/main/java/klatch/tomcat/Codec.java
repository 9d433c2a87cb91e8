package klatch.tomcat;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectInputFilter;
import java.io.ObjectOutputStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.ConcurrentModificationException;
import java.util.Map;
import java.util.function.Function;
import org.apache.catalina.Context;
import org.apache.catalina.util.CustomObjectInputStream;

/**
 * Converts attribute values to the form that klatch stores. A String, Boolean or Integer is plain JSON, and other
 * numbers name their class, as in <code>{"Long":"7"}</code>. Everything else is serialized into a ByteBuffer.
 */
final class Codec {
    private static final String LIMITS = "maxarray=20000000";
    /** Classes that well-known attacks use. Only a list of the allowed classes is a complete defense. */
    private static final String EXPLOITS = "!com.sun.org.apache.xalan.**;!org.apache.xalan.**;!com.sun.rowset.Jdbc*;"
            + "!org.apache.commons.collections.functors.*;!org.apache.commons.collections4.functors.*;"
            + "!java.rmi.server.RemoteObject;!javax.management.BadAttributeValueExpException";

    private static final int MAX_ATTEMPTS = 10;
    private static final Map<Class<?>, Function<String, Object>> NUMBERS = Map.of(
            Byte.class, Byte::valueOf,
            Short.class, Short::valueOf,
            Long.class, Long::valueOf,
            Float.class, Float::valueOf,
            Double.class, Double::valueOf,
            BigInteger.class, BigInteger::new,
            BigDecimal.class, BigDecimal::new);

    private final Context context;
    private final ObjectInputFilter filter;

    Codec(Context context, String pattern) {
        this.context = context;
        this.filter = ObjectInputFilter.Config.createFilter(LIMITS + ";" + pattern + ";" + EXPLOITS);
    }

    /** Reports whether a value, which may be null, could be changed in place. */
    static boolean isMutable(Object value) {
        return !(value == null
                || value instanceof String
                || value instanceof Boolean
                || value instanceof Integer
                || NUMBERS.containsKey(value.getClass()));
    }

    /** Returns the stored form, which equals what klatch returns for it. */
    static Object encode(String name, Object value) {
        if (isMutable(value)) {
            return serialize(name, value);
        }
        if (value instanceof Integer number) {
            return BigDecimal.valueOf(number);
        }
        return value instanceof Number ? Map.of(value.getClass().getSimpleName(), value.toString()) : value;
    }

    private static ByteBuffer serialize(String name, Object value) {
        for (int attempt = 1; ; attempt++) {
            var bytes = new ByteArrayOutputStream(1024);
            try (var out = new ObjectOutputStream(bytes)) {
                out.writeObject(value);
                out.flush();
                return ByteBuffer.wrap(bytes.toByteArray());
            } catch (IOException | RuntimeException | StackOverflowError e) {
                // Another request may be changing the value without synchronizing on the session.
                if (!(e instanceof ConcurrentModificationException) || attempt == MAX_ATTEMPTS) {
                    throw new KlatchException(500, notSerializable(name, e), e);
                }
            }
        }
    }

    static String notSerializable(String name, Object reason) {
        return "Cannot serialize session attribute \"%s\" (%s). Fix it, or exclude it with sessionAttributeNameFilter"
                .formatted(name, reason);
    }

    /** Returns the value, or null if this version of the application cannot or may not read it. */
    Object decode(String name, Object stored) {
        try {
            if (stored instanceof ByteBuffer bytes) {
                return deserialize(bytes.array());
            }
            if (stored instanceof BigDecimal number && number.equals(BigDecimal.valueOf(number.intValue()))) {
                return number.intValue();
            }
            return stored instanceof Map<?, ?> object && object.size() == 1 ? decodeTagged(object) : stored;
        } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError | StackOverflowError e) {
            context.getLogger().warn("Ignoring session attribute \"" + name + "\", which cannot be read: " + e);
            return null;
        }
    }

    private Object decodeTagged(Map<?, ?> object) throws IOException, ClassNotFoundException {
        for (var type : NUMBERS.entrySet()) {
            if (object.get(type.getKey().getSimpleName()) instanceof String digits) {
                return type.getValue().apply(digits);
            }
        }
        return object.get("$base64") instanceof String text
                ? deserialize(Base64.getDecoder().decode(text))
                : object;
    }

    private Object deserialize(byte[] bytes) throws IOException, ClassNotFoundException {
        ClassLoader loader = context.getLoader().getClassLoader();
        try (var in = new CustomObjectInputStream(new ByteArrayInputStream(bytes), loader)) {
            in.setObjectInputFilter(ObjectInputFilter.merge(filter, in.getObjectInputFilter()));
            return in.readObject();
        }
    }
}
