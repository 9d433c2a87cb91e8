package klatch.spring.cache;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.ObjectStreamClass;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collection;
import java.util.Date;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.util.ClassUtils;
import org.springframework.util.ObjectUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Converts Spring's keys to texts that are the same on all servers. A single value becomes its toString(), as on Redis,
 * so 7, 7L and "7" are one key. A key with several parts also has the length of each, or a visitor who calls
 * find("a, b", "c") could get the value of find("a", "b, c").
 */
final class Keys {
    /** Begins each text that is not simply a toString(). */
    private static final String MARK = "\0";

    private Keys() {}

    /** Throws IllegalArgumentException for an object whose toString() does not depend on its content. */
    static String textOf(Object key) {
        if (key == null) {
            return MARK + "null";
        }
        if (key instanceof SimpleKey) {
            return MARK + "(" + serialize((SimpleKey) key);
        }
        if (key.getClass().isArray()) {
            return textOf(Arrays.asList(ObjectUtils.toObjectArray(key)));
        }
        if (key instanceof Map) {
            return textOf(((Map<?, ?>) key).entrySet());
        }
        if (key instanceof Map.Entry) {
            var entry = (Map.Entry<?, ?>) key;
            return textOf(Arrays.asList(entry.getKey(), entry.getValue()));
        }
        if (key instanceof Collection) {
            Stream<String> parts = ((Collection<?>) key).stream().map(Keys::textOf);
            return (key instanceof Set ? parts.sorted() : parts)
                    .map(part -> part.length() + ":" + part)
                    .collect(Collectors.joining("", MARK + "[", "]"));
        }
        if (key.getClass() == Date.class) {
            return ((Date) key).toInstant().toString(); // Date's own text has the server's zone, and no milliseconds
        }
        String text = key instanceof Enum ? ((Enum<?>) key).name() : key.toString(); // constants may share a label
        String type = key.getClass().getName();
        if (text.startsWith(type) && text.equals(type + "@" + Integer.toHexString(key.hashCode()))) {
            return textOfUnpaged(key);
        }
        return text.startsWith(MARK) ? MARK + text : text;
    }

    /**
     * Returns the text of Spring Data's Pageable.unpaged(), which has no toString(). Other such objects are refused: their
     * hash codes may be equal although they differ, and may differ between servers although they are equal.
     */
    private static String textOfUnpaged(Object key) {
        for (Class<?> type : ClassUtils.getAllInterfaces(key)) {
            if (type.getName().equals("org.springframework.data.domain.Pageable")
                    && Boolean.TRUE.equals(call(type, "isUnpaged", key))) {
                return MARK + "unpaged " + call(type, "getSort", key);
            }
        }
        throw new IllegalArgumentException("A cache key of the type "
                + key.getClass().getName() + " needs a toString() that identifies it on all servers");
    }

    private static Object call(Class<?> type, String getter, Object target) {
        Method method = ClassUtils.getMethod(type, getter);
        return ReflectionUtils.invokeMethod(method, target);
    }

    /**
     * Returns the text that Spring Data Redis gives a key with several parts, such as "1,2" for a list, or else null. An
     * application may evict the key by that text. It cannot be the key's own, because several keys may share it.
     */
    static String aliasOf(Object key) {
        boolean hasParts = key instanceof SimpleKey || key instanceof Collection || ObjectUtils.isArray(key);
        return hasParts ? textOf(join(key)) : null;
    }

    private static String join(Object key) {
        if (ObjectUtils.isArray(key)) {
            return join(Arrays.asList(ObjectUtils.toObjectArray(key)));
        }
        if (key instanceof Collection) {
            return ((Collection<?>) key).stream().map(Keys::join).collect(Collectors.joining(","));
        }
        return key instanceof Enum ? ((Enum<?>) key).name() : String.valueOf(key);
    }

    /**
     * A SimpleKey has no getter for its arguments, and its toString() is ambiguous, so its text is its serialized form.
     * Other keys cannot be treated so, because their content may be transient, as in JHipster's PrefixedSimpleKey.
     */
    private static String serialize(SimpleKey key) {
        var bytes = new ByteArrayOutputStream();
        try (var out = new CanonicalOutput(bytes)) {
            out.writeObject(key);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        return bytes.toString(StandardCharsets.ISO_8859_1);
    }

    /**
     * Serializes one object, with the {@link #textOf text} of each object that it refers to. Those need not be
     * Serializable, and equal ones give the same bytes, which plain serialization does not promise.
     */
    private static final class CanonicalOutput extends ObjectOutputStream {
        /** A stream abbreviates a repeated instance, so equal texts must be one instance. */
        private final Map<String, String> texts = new HashMap<>();

        private boolean atRoot = true;

        CanonicalOutput(OutputStream out) throws IOException {
            super(out);
            enableReplaceObject(true);
        }

        @Override
        protected Object replaceObject(Object object) {
            if (atRoot) {
                atRoot = false;
                return object;
            }
            return texts.computeIfAbsent(textOf(object), text -> text);
        }

        /** Omits the serialVersionUID, so that servers with different versions of Spring have the same keys. */
        @Override
        protected void writeClassDescriptor(ObjectStreamClass type) throws IOException {
            writeUTF(type.getName());
        }
    }
}
