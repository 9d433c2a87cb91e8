package klatch.spring.cache;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.ObjectStreamClass;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Date;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.StringJoiner;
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
        return textOf(key, true);
    }

    /** "ordered" says whether the order of a linked or sorted set or map counts, as it does for the columns of a sort. */
    private static String textOf(Object key, boolean ordered) {
        if (key == null) {
            return MARK + "null";
        }
        if (key instanceof SimpleKey) {
            return MARK + "(" + serialize((SimpleKey) key, ordered);
        }
        Collection<?> elements = elementsOf(key);
        if (elements == null) {
            return textOfSingle(key, ordered);
        }
        Stream<String> parts = elements.stream().map(element -> textOf(element, ordered));
        boolean keepsOrder = !(elements instanceof Set) || (ordered && hasOrder(key));
        return (keepsOrder ? parts : parts.sorted())
                .map(part -> part.length() + ":" + part)
                .collect(Collectors.joining("", MARK + "[", "]"));
    }

    /** Returns the elements of an array, a collection, a map or its entry, or else null. */
    private static Collection<?> elementsOf(Object key) {
        if (ObjectUtils.isArray(key)) {
            return Arrays.asList(ObjectUtils.toObjectArray(key));
        }
        if (key instanceof Map) {
            return ((Map<?, ?>) key).entrySet();
        }
        if (key instanceof Map.Entry) {
            var entry = (Map.Entry<?, ?>) key;
            return Arrays.asList(entry.getKey(), entry.getValue());
        }
        return key instanceof Collection ? (Collection<?>) key : null;
    }

    private static boolean hasOrder(Object key) {
        return key instanceof LinkedHashSet
                || key instanceof SortedSet
                || key instanceof LinkedHashMap
                || key instanceof SortedMap;
    }

    private static String textOfSingle(Object key, boolean ordered) {
        if (key.getClass() == Date.class) {
            return ((Date) key).toInstant().toString(); // Date's own text has the server's zone, and no milliseconds
        }
        String text = key instanceof Enum ? ((Enum<?>) key).name() : key.toString(); // constants may share a label
        String type = key.getClass().getName();
        if (text.startsWith(type) && text.equals(type + "@" + Integer.toHexString(key.hashCode()))) {
            return textOfPaging(key);
        }
        List<Object> components = componentsOf(key);
        if (isAmbiguous(components)) {
            return MARK + type + textOf(components, ordered);
        }
        return text.startsWith(MARK) ? MARK + text : text;
    }

    /** Returns the content of an Optional, or the components of a record that has the generated toString(). */
    private static List<Object> componentsOf(Object key) {
        if (key instanceof Optional) {
            return ((Optional<?>) key).stream().collect(Collectors.toList());
        }
        Class<?> parent = key.getClass().getSuperclass();
        if (parent == null || !"java.lang.Record".equals(parent.getName())) {
            return List.of();
        }
        var components = new ArrayList<Object>();
        var generated = new StringJoiner(", ", key.getClass().getSimpleName() + "[", "]");
        for (Field field : key.getClass().getDeclaredFields()) {
            if (!Modifier.isStatic(field.getModifiers()) && field.trySetAccessible()) {
                Object component = ReflectionUtils.getField(field, key);
                components.add(component);
                generated.add(field.getName() + "=" + component);
            }
        }
        return generated.toString().equals(key.toString()) ? components : List.of();
    }

    /**
     * Reports whether a toString() that lists these parts could also be that of other parts. The visitor's text "x, b=y"
     * in a record looks like two components, for example.
     */
    private static boolean isAmbiguous(Collection<?> parts) {
        for (Object part : parts) {
            Collection<?> elements = elementsOf(part);
            boolean isPlain = elements == null
                    ? part == null || isPlain(part)
                    : !ObjectUtils.isArray(part) && !isAmbiguous(elements);
            if (!isPlain) {
                return true;
            }
        }
        return false;
    }

    private static boolean isPlain(Object part) {
        return part instanceof CharSequence
                ? !part.toString().contains(", ")
                : !textOf(part).startsWith(MARK);
    }

    /**
     * Returns the text of Spring Data's Pageable.unpaged() or Limit, which have no toString(). Other such objects are
     * refused: their hash codes may be equal although they differ, and may differ between servers although they are equal.
     */
    private static String textOfPaging(Object key) {
        for (Class<?> type : ClassUtils.getAllInterfaces(key)) {
            if (type.getName().equals("org.springframework.data.domain.Pageable")
                    && Boolean.TRUE.equals(call(type, "isUnpaged", key))) {
                return MARK + "unpaged " + call(type, "getSort", key);
            }
            if (type.getName().equals("org.springframework.data.domain.Limit")) {
                return MARK + "limit "
                        + (Boolean.TRUE.equals(call(type, "isLimited", key)) ? call(type, "max", key) : "none");
            }
        }
        throw new IllegalArgumentException("A cache key of the type "
                + key.getClass().getName() + " needs a toString() that identifies it on all servers");
    }

    private static Object call(Class<?> type, String getter, Object target) {
        Method method = ClassUtils.getMethod(type, getter);
        return ReflectionUtils.invokeMethod(method, target);
    }

    /** Returns the texts that an eviction of a key deletes: its own, and then its {@linkplain #aliasesOf aliases}. */
    static List<String> evictedBy(Object key) {
        if (!(key instanceof SimpleKey) && elementsOf(key) == null) {
            return List.of(textOf(key));
        }
        return Stream.of(textOf(key), textOf(key, false), textOf(join(key)))
                .distinct()
                .collect(Collectors.toList());
    }

    /**
     * Returns the other texts by which an application may evict a key with several parts. One ignores the order of its
     * sets and maps. The other is that of Spring Data Redis, such as "1,2" for a list. Several keys may share an alias.
     */
    static List<String> aliasesOf(Object key) {
        List<String> all = evictedBy(key);
        return all.subList(1, all.size());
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
    private static String serialize(SimpleKey key, boolean ordered) {
        var bytes = new ByteArrayOutputStream();
        try (var out = new CanonicalOutput(bytes, ordered)) {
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

        private final boolean ordered;
        private boolean atRoot = true;

        CanonicalOutput(OutputStream out, boolean ordered) throws IOException {
            super(out);
            this.ordered = ordered;
            enableReplaceObject(true);
        }

        @Override
        protected Object replaceObject(Object object) {
            if (atRoot) {
                atRoot = false;
                return object;
            }
            return texts.computeIfAbsent(textOf(object, ordered), text -> text);
        }

        /** Omits the serialVersionUID, so that servers with different versions of Spring have the same keys. */
        @Override
        protected void writeClassDescriptor(ObjectStreamClass type) throws IOException {
            writeUTF(type.getName());
        }
    }
}
