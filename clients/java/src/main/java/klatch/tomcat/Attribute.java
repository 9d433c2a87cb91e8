package klatch.tomcat;

import jakarta.servlet.http.HttpSessionActivationListener;
import jakarta.servlet.http.HttpSessionEvent;

/** One attribute of a {@link State}. It is guarded by the session's lock. */
final class Attribute {
    /** The pending change of a removed attribute. */
    static final Object REMOVED = new Object();

    final String name;
    /** The encoded value in klatch, or null. */
    Object stored;
    /** The encoded value that has yet to be saved, or null. */
    Object pending;
    /** The version in which this server last saved the attribute. */
    long savedIn;

    private boolean decoded;
    private Object value;
    /** The last encoding of a mutable value. Deserializing can change it, so comparing with stored would not do. */
    private Object baseline;

    Attribute(String name, Object stored) {
        this.name = name;
        this.stored = stored;
    }

    Attribute copy() {
        var copy = new Attribute(name, stored);
        copy.pending = pending;
        copy.decoded = decoded;
        copy.value = value;
        copy.baseline = baseline;
        return copy;
    }

    /** Returns the value, and decodes it on first use. */
    Object get(KlatchSession session) {
        if (!decoded) {
            decoded = true;
            value = session.klatch.codec.decode(name, stored);
            if (value instanceof HttpSessionActivationListener listener) {
                listener.sessionDidActivate(new HttpSessionEvent(session.getSession()));
            }
            baseline = Codec.isMutable(value) ? Codec.encode(name, value) : null;
        }
        return value;
    }

    /** Replaces the value, or removes it if the new one is null. */
    void set(Object newValue) {
        decoded = true;
        value = newValue;
        baseline = null;
        if (!Codec.isMutable(value)) {
            pending = value == null ? REMOVED : Codec.encode(name, value);
        }
    }

    /** Returns the value if the application may have changed it in place, and otherwise null. */
    Object mutableValue() {
        return Codec.isMutable(value) ? value : null;
    }

    /** Compares a new encoding of the mutable value with the last one. */
    void compare(Object mutableValue, Object encoded) {
        if (mutableValue == value && !encoded.equals(baseline)) {
            baseline = encoded;
            pending = encoded;
        }
    }

    void saved(Object sent, long version) {
        stored = sent == REMOVED ? null : sent;
        savedIn = version;
        if (pending == sent) {
            pending = null;
        }
    }

    boolean exists() {
        return (decoded ? value : stored) != null;
    }

    boolean isUnsaved() {
        return pending != null || (baseline == null && Codec.isMutable(value));
    }
}
