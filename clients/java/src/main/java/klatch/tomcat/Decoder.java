package klatch.tomcat;

import jakarta.servlet.http.HttpSessionActivationListener;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.ObjectInputFilter;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.catalina.Context;
import org.apache.catalina.util.CustomObjectInputStream;

/** Turns stored attributes into objects when they are first used. It is the inverse of {@link Encoder}. */
final class Decoder {
    private static final String LIMITS = "maxarray=20000000";
    /** Classes that well-known attacks use. Only a list of the allowed classes is a complete defense. */
    private static final String EXPLOITS = "!com.sun.org.apache.xalan.**;!org.apache.xalan.**;!com.sun.rowset.Jdbc*;"
            + "!org.apache.commons.collections.functors.*;!org.apache.commons.collections4.functors.*;"
            + "!java.rmi.server.RemoteObject;!javax.management.BadAttributeValueExpException";

    /** The values that a thread is decoding, whose readObject or sessionDidActivate may ask the session for them. */
    private final ThreadLocal<Map<Attribute, Object>> unfinished = ThreadLocal.withInitial(HashMap::new);

    private final KlatchManager manager;
    private final ObjectInputFilter filter;
    private final Pattern allowedClasses;

    Decoder(KlatchManager manager, String serialFilter, Pattern allowedClasses) {
        this.manager = manager;
        this.filter = ObjectInputFilter.Config.createFilter(LIMITS + ";" + serialFilter + ";" + EXPLOITS);
        this.allowedClasses = allowedClasses;
    }

    /**
     * Returns an attribute's value. Decoding runs application code, so no thread waits for another: each decodes, and
     * all use the first result.
     */
    Object valueOf(Attribute attribute, State state, KlatchSession session) {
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
            members.forEach(member -> own.put(member, values.get(member.name)));
            members.forEach(member -> session.tell(own.get(member), HttpSessionActivationListener::sessionDidActivate));
            var encoder = new Encoder(manager, values);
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

    /** Returns the values by name, or none if this version of the application cannot or may not read them. */
    private Map<String, Object> decode(String name, Object stored) {
        try {
            if (stored instanceof Group) {
                return deserialize(((Group) stored).names, ((Group) stored).bytes);
            }
            if (stored instanceof ByteBuffer) {
                return deserialize(List.of(name), (ByteBuffer) stored);
            }
            return Map.of(name, fromJson(stored));
        } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError | StackOverflowError e) {
            manager.warnings.unreadable(name, e);
            return Map.of();
        }
    }

    private static Object fromJson(Object json) {
        if (json instanceof BigDecimal && json.equals(BigDecimal.valueOf(((BigDecimal) json).intValue()))) {
            return ((BigDecimal) json).intValue();
        }
        for (var type : Values.NUMBERS.entrySet()) {
            Object digits = Snapshot.tagged(json, type.getKey().getSimpleName());
            if (digits instanceof String) {
                return type.getValue().apply((String) digits);
            }
        }
        return json;
    }

    private Map<String, Object> deserialize(List<String> names, ByteBuffer bytes)
            throws IOException, ClassNotFoundException {
        Context context = manager.getContext();
        ClassLoader loader = context.getLoader().getClassLoader();
        Pattern allowed = Names.isInternal(names.get(0)) ? null : allowedClasses;
        var source = new ByteArrayInputStream(bytes.array());
        try (var in = new CustomObjectInputStream(source, loader, context.getLogger(), allowed, false)) {
            ObjectInputFilter global = in.getObjectInputFilter();
            in.setObjectInputFilter(info -> {
                ObjectInputFilter.Status status = filter.checkInput(info);
                return global == null || status == ObjectInputFilter.Status.REJECTED ? status : global.checkInput(info);
            });
            var values = new HashMap<String, Object>();
            for (String name : names) {
                values.put(name, in.readObject());
            }
            return values;
        }
    }
}
