package klatch.manager;

import jakarta.servlet.http.HttpSessionActivationListener;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import klatch.common.Deserializer;
import klatch.common.Group;
import klatch.common.Names;
import klatch.common.Values;

/** Turns stored attributes into objects. It is the inverse of {@link Encoder}. */
final class Decoder {
    /**
     * The values that the current thread is decoding. Their readObject or sessionDidActivate may call getAttribute for
     * the same attribute, which must not start decoding it again.
     */
    private final ThreadLocal<Map<Attribute, Object>> unfinished = ThreadLocal.withInitial(HashMap::new);

    private final SharedManager manager;
    private final Deserializer forApplication;
    private final Deserializer forContainer;

    Decoder(SharedManager manager, String serialFilter) {
        this.manager = manager;
        this.forApplication = new Deserializer(serialFilter);
        this.forContainer = new Deserializer(manager.containerClasses() + ";" + serialFilter);
    }

    /**
     * Decodes the attributes that this server has not decoded yet, and reports whether all attributes of the session
     * are readable.
     */
    boolean decodeAll(State state, SharedSession session) {
        List<Attribute> pending;
        synchronized (session.lock) {
            pending = state.select(attribute -> !attribute.decoded || attribute.unreadable);
        }
        if (pending.isEmpty()) {
            return true;
        }
        manager.runInApplication(() -> pending.forEach(attribute -> valueOf(attribute, state, session)));
        synchronized (session.lock) {
            return pending.stream().noneMatch(attribute -> attribute.unreadable);
        }
    }

    /**
     * Returns an attribute's value, after decoding it if necessary. If several threads need the value at once, each
     * decodes it, and all return the first result. Waiting for another thread could deadlock, because decoding runs
     * application code, which may need a monitor that the waiting thread holds.
     */
    Object valueOf(Attribute attribute, State state, SharedSession session) {
        List<Attribute> members;
        Object stored;
        synchronized (session.lock) {
            if (attribute.decoded) {
                return attribute.value;
            }
            stored = attribute.stored;
            members = state.groupOf(attribute);
        }
        Map<Attribute, Object> own = unfinished.get();
        if (own.containsKey(attribute)) {
            return own.get(attribute);
        }
        try {
            members.forEach(member -> own.put(member, null));
            Map<String, Object> values = decode(attribute.name, stored);
            if (values.isEmpty()) {
                synchronized (session.lock) {
                    members.forEach(Attribute::setUnreadable);
                    return attribute.value;
                }
            }
            members.forEach(member -> own.put(member, values.get(member.name)));
            members.forEach(member -> session.notifyActivationListener(
                    own.get(member), HttpSessionActivationListener::sessionDidActivate));
            // Serialize the values again at once. A save compares against these bytes to detect changes made in place.
            // Use members, not values: a Group's stored bytes can still contain the old value of an attribute that has
            // since been replaced or removed.
            var current = new HashMap<String, Object>();
            members.forEach(member -> current.put(member.name, own.get(member)));
            var encoder = new Encoder(manager, current);
            var users = new HashMap<String, String>();
            members.forEach(member -> users.put(member.name, manager.users.namedBy(member.name, own.get(member))));
            synchronized (session.lock) {
                for (Attribute member : members) {
                    member.setDecoded(own.get(member), encoder.encoded.get(member.name), users.get(member.name));
                }
                return attribute.value;
            }
        } finally {
            members.forEach(own::remove);
        }
    }

    /**
     * Decodes a stored value, and returns the result by attribute name. A {@link Group} yields several values. The map
     * is empty if decoding fails, as when a class has changed, or the serial filter rejects it.
     */
    Map<String, Object> decode(String name, Object stored) {
        try {
            if (stored instanceof Group) {
                return deserialize(((Group) stored).names, ((Group) stored).bytes);
            }
            if (stored instanceof ByteBuffer) {
                return deserialize(List.of(name), (ByteBuffer) stored);
            }
            return Map.of(name, Values.decodePlain(stored));
        } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError | StackOverflowError e) {
            manager.warnings.unreadable(name, e, manager.ignoresUnreadable);
            return Map.of();
        }
    }

    private Map<String, Object> deserialize(List<String> names, ByteBuffer bytes)
            throws IOException, ClassNotFoundException {
        boolean internal = names.stream().allMatch(Names::isInternal);
        Deserializer deserializer = internal ? forContainer : forApplication;
        var source = new ByteArrayInputStream(bytes.array());
        return deserializer.read(manager.newInputStream(source, internal), names);
    }
}
