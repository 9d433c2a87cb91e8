package klatch.manager;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collection;
import java.util.ConcurrentModificationException;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import klatch.client.KlatchException;
import klatch.common.Group;
import klatch.common.Names;
import klatch.common.Values;

/**
 * Converts some of a session's values to the form that klatch stores.
 *
 * <p>A string, boolean or number becomes JSON, and anything else is serialized into a ByteBuffer. If one value is or
 * contains another, both become one {@link Group}. Null becomes {@link Attribute#REMOVED}.
 */
public final class Encoder {
    private static final int MAX_ATTEMPTS = 10;
    /**
     * A substring of the attribute names under which Spring stores the destruction callbacks of session-scoped beans.
     * {@link #warnAboutSharedObjects} skips these attributes. They all refer to the same bean post-processors, but it
     * does no harm if each callback gets its own copy of those when it is deserialized.
     */
    public static final String SPRING_CALLBACK = ".DESTRUCTION_CALLBACK.";

    /** The encoded value of each attribute, by name, except for the attributes in {@link #failures}. */
    public final Map<String, Object> encoded = new HashMap<>();

    final Map<String, KlatchException> failures = new HashMap<>();

    private final SharedManager manager;
    private final Map<String, Object> values;
    /** For each serialized attribute, by name, all the objects that its serialization has written. */
    private final Map<String, List<Object>> contents = new TreeMap<>();
    /**
     * For each serialized attribute, by name, the names of all attributes that must be serialized together with it,
     * because one's value is or contains another's. The set includes the attribute's own name.
     */
    private final Map<String, Set<String>> groups = new HashMap<>();

    /** Encodes the given values into {@link #encoded}. Serialization runs application code, such as writeObject. */
    public Encoder(SharedManager manager, Map<String, Object> values) {
        this.manager = manager;
        this.values = values;
        values.forEach(this::encode);
        if (contents.size() > 1) {
            findLinks();
            groups.values().stream()
                    .filter(group -> group.size() > 1)
                    .distinct()
                    .forEach(this::encodeTogether);
        }
    }

    private void encode(String name, Object value) {
        if (Values.isPlain(value)) {
            encoded.put(name, Values.encodePlain(value));
        } else {
            encodeAlone(name);
        }
    }

    /** Returns the length in bytes of a serialized value, or 0 for any other value, such as a string or number. */
    static int lengthOf(Object encoded) {
        Object bytes = encoded instanceof Group group ? group.bytes : encoded;
        return bytes instanceof ByteBuffer buffer ? buffer.remaining() : 0;
    }

    private void encodeAlone(String name) {
        var objects = new ArrayList<Object>();
        try {
            encoded.put(name, serialize(List.of(name), objects));
            contents.put(name, objects);
            groups.put(name, new TreeSet<>(Set.of(name)));
        } catch (IOException | RuntimeException | StackOverflowError e) {
            fail(name, e);
        }
    }

    private void findLinks() {
        var owners = new IdentityHashMap<Object, String>();
        for (String name : contents.keySet()) {
            if (!Names.isInternal(name) && Values.hasIdentity(values.get(name))) {
                link(name, owners.put(values.get(name), name));
            }
        }
        contents.forEach((name, objects) -> objects.forEach(object -> link(name, owners.get(object))));
    }

    private void link(String name, String other) {
        Set<String> group = groups.get(name);
        if (other != null && !Names.isInternal(name) && !group.contains(other)) {
            group.addAll(groups.get(other));
            group.forEach(member -> groups.put(member, group));
        }
    }

    private void encodeTogether(Set<String> names) {
        try {
            var group = new Group(List.copyOf(names), serialize(names, new ArrayList<>()));
            names.forEach(name -> encoded.put(name, group));
        } catch (IOException | RuntimeException | StackOverflowError e) {
            names.forEach(name -> fail(name, e));
        }
    }

    /**
     * Warns if two attributes, such as cart and order, refer to one mutable object that is not an attribute itself. The
     * attributes are serialized separately, so on other servers each gets its own copy of that object.
     *
     * <p>Serializing them together would prevent that, but a request that changes cart would then conflict with one
     * that changes order. That is not worth it, because most such objects are in fact never changed.
     */
    void warnAboutSharedObjects() {
        if (contents.size() < 2) {
            return;
        }
        var owners = new IdentityHashMap<Object, String>();
        contents.forEach((name, objects) -> {
            if (Names.isInternal(name) || name.contains(SPRING_CALLBACK)) {
                return;
            }
            for (Object object : objects) {
                String other = owners.putIfAbsent(object, name);
                boolean split = other != null && !groups.get(name).contains(other);
                if (split && Values.hasIdentity(object) && Values.looksMutable(object)) {
                    manager.warnings.sharedObject(other, name, object.getClass());
                    return;
                }
            }
        });
    }

    private ByteBuffer serialize(Collection<String> names, List<Object> objects) throws IOException {
        for (int attempt = 1; ; attempt++) {
            var bytes = new ByteArrayOutputStream(1024);
            try (var out = new RecordingStream(bytes, objects)) {
                for (String name : names) {
                    out.writeObject(values.get(name));
                }
                out.flush();
                return ByteBuffer.wrap(bytes.toByteArray());
            } catch (ConcurrentModificationException e) {
                if (attempt == MAX_ATTEMPTS) {
                    throw e;
                }
                objects.clear();
            }
        }
    }

    private void fail(String name, Throwable cause) {
        encoded.remove(name);
        String message = "Cannot serialize session attribute \"" + name + "\": " + cause;
        if (!(cause instanceof ConcurrentModificationException) && !manager.users.isIdentifiedBy(name)) {
            // Avoid backslashes where possible, because a properties file would swallow them.
            String quoted =
                    Names.unescape(name).replaceAll("[\\[\\]\\\\^]", "\\\\$0").replaceAll("[.$*+?(){}|]", "[$0]");
            String filter = "(?!" + quoted + "$).*";
            String setting = manager.nameOf("sessionAttributeNameFilter");
            message += ". Make it serializable. If other servers can do without it, keep it in one JVM by setting "
                    + setting + " to " + filter;
        }
        failures.put(name, new KlatchException(500, message, cause));
    }

    /**
     * An ObjectOutputStream that also adds the objects that it writes to a list, except for strings, booleans and
     * numbers.
     */
    private final class RecordingStream extends ObjectOutputStream {
        private final List<Object> objects;

        RecordingStream(OutputStream out, List<Object> objects) throws IOException {
            super(out);
            this.objects = objects;
            enableReplaceObject(true);
        }

        @Override
        protected Object replaceObject(Object object) throws IOException {
            if (!Values.isPlain(object)) {
                objects.add(object);
            }
            return manager.storedFormOf(object);
        }
    }
}
