package klatch.tomcat;

import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import klatch.client.Call;
import klatch.common.Revision;
import klatch.common.Values;

/**
 * One session attribute. It is guarded by {@link KlatchSession#lock}.
 *
 * <p>A change passes through four fields. The application changes {@link #value}, and a request serializes the value
 * into {@link #encoded}. The encoded value is in {@link #sending} while its save is in flight, and in {@link #stored}
 * once the save has succeeded.
 */
final class Attribute {
    /** The encoded form of an attribute that klatch does not have. */
    static final Object REMOVED = Call.REMOVED;
    /** Marks a {@link #placeholder()}, as in <code>{"Local":"5f1c..."}</code>. */
    private static final String LOCAL = "Local";

    final String name;

    boolean decoded;
    /** What the application sees, once it is decoded. Null means absent. */
    Object value;
    /** Whether the value is null only because decoding has failed. */
    boolean unreadable;
    /** Whether a setting such as sessionAttributeNameFilter keeps the value in this JVM. */
    boolean excluded;

    /** The value in the form that klatch stores, as of its latest serialization. It may not be saved yet. */
    Object encoded;
    /** The user that the encoded value names, as a security context does, or "". */
    String user = "";
    /** The encoded value that a save in flight is sending to klatch, or null. */
    Object sending;
    /** The encoded value that klatch stores, as of this server's last read or save. */
    Object stored;
    /**
     * The requests that may have made the value's unsaved changes: the one that has assigned the value, and all to
     * which getAttribute has returned the object. Whichever request saves the value must also report to klatch what
     * these requests have read.
     */
    final Set<View> writers = new HashSet<>(2);

    /**
     * Whether a background thread has changed the value, and no running request is going to save it. The session's next
     * request saves it, or else the manager's periodic task.
     */
    boolean changedInBackground;
    /**
     * Whether a background thread has removed the attribute, and no running request was going to save the removal.
     * Unlike {@link #changedInBackground}, this stays set once a request or the manager has taken on the save.
     */
    boolean removedInBackground;
    /**
     * Whether the value may have unsaved changes of a request that has failed while it held the lock or changed the
     * session's user. Other requests that share the object must not save those changes.
     */
    boolean rejected;

    /**
     * The stored value, deserialized and serialized again, or null. That round trip changes details such as a HashMap's
     * capacity, which must not count as a change by the application.
     */
    private Object baseline;
    /**
     * The {@linkplain Views#nextEncoding sequence number} of the serialization that has produced {@link #encoded}. If
     * two requests serialize the value at once, the one that began later wins, because it has seen more changes.
     */
    private long encoding;
    /** The cached result of {@link #placeholder()}, or null if its next call must generate a new placeholder. */
    private Object placeholder;

    Attribute(String name, Object stored) {
        this.name = name;
        this.stored = stored;
        this.encoded = stored;
        this.placeholder = isPlaceholder(stored) ? stored : null;
        this.decoded = stored == REMOVED || placeholder != null;
    }

    /**
     * Returns the random placeholder that klatch stores in place of a value that is excluded or not serializable. Other
     * servers read the attribute as absent, but can remove it, as in a logout.
     *
     * <p>Assigning another such value keeps the placeholder, so that each server can have an object of its own. But a
     * value that is assigned after a removal gets a new placeholder. Suppose that Ann logs out on another server, and
     * Bob logs in and sets the attribute there. If the placeholder were the same, this server would see no change, and
     * give Ann's object to Bob.
     */
    Object placeholder() {
        if (placeholder == null) {
            placeholder = Map.of(LOCAL, UUID.randomUUID().toString());
        }
        return placeholder;
    }

    private static boolean isPlaceholder(Object form) {
        return Revision.tagged(form, LOCAL) != null;
    }

    /** Returns a shallow copy, whose value is the same Java object. */
    Attribute copy() {
        var copy = new Attribute(name, stored);
        copy.decoded = decoded;
        copy.value = value;
        copy.unreadable = unreadable;
        copy.excluded = excluded;
        copy.encoded = encoded;
        copy.user = user;
        copy.baseline = baseline;
        copy.encoding = encoding;
        copy.placeholder = placeholder;
        copy.changedInBackground = changedInBackground;
        copy.writers.addAll(writers);
        return copy;
    }

    /**
     * Returns a copy without the unsaved changes, which deserializes the stored value again. If only this JVM has the
     * value, there is nothing to deserialize, so the copy shares the Java object.
     */
    Attribute reverted() {
        return isLocal() ? copy() : new Attribute(name, stored);
    }

    void set(Object newValue, boolean isExcluded) {
        decoded = true;
        value = newValue;
        unreadable = false;
        excluded = isExcluded;
        if (newValue == null) {
            placeholder = null;
        }
    }

    /** Stores the result of decoding, unless another thread has decoded or assigned the attribute meanwhile. */
    void setDecoded(Object newValue, Object newBaseline, String newUser) {
        if (!decoded) {
            set(newValue, false);
            baseline = newBaseline == REMOVED ? null : deduplicate(newBaseline);
            user = newUser;
        }
    }

    /** Notes that decoding has failed, unless another thread has decoded or assigned the attribute meanwhile. */
    void setUnreadable() {
        if (!decoded) {
            decoded = true;
            unreadable = true;
        }
    }

    /** Stores the result of a serialization, unless one that began later has already finished. */
    void setEncoded(long number, Object newEncoded, String newUser) {
        if (number > encoding) {
            encoding = number;
            encoded = deduplicate(newEncoded);
            placeholder = isPlaceholder(encoded) ? encoded : null;
            user = newUser;
        }
    }

    private Object deduplicate(Object form) {
        if (form != null && form.equals(baseline)) {
            return baseline;
        }
        return stored.equals(form) ? stored : form;
    }

    boolean isEncodedAfter(long number) {
        return encoding > number;
    }

    /**
     * Chooses what a save sends. For an unchanged value, that is the stored form: serializing it again may give other
     * bytes, which requests on other servers would take for a change.
     */
    void beginSave() {
        sending = isUnsaved() ? encoded : stored;
    }

    /** Reports whether the save in flight has another value than the stored one. */
    boolean sendsChange() {
        return sending != stored;
    }

    void saved() {
        if (sendsChange()) {
            stored = sending;
            baseline = null;
        }
    }

    boolean exists() {
        return !decoded || value != null;
    }

    /** Reports whether only this JVM has the value, because it is excluded or not serializable. */
    boolean isLocal() {
        return value != null && encoding > 0 && isPlaceholder(encoded) && encoded.equals(stored);
    }

    /**
     * Reports whether the value is known to differ from the stored one. An object's change is known only once it has
     * been serialized.
     */
    boolean isModified() {
        return decoded && Values.isPlain(value) ? !Values.encodePlain(value).equals(stored) : isUnsaved();
    }

    /**
     * Reports whether {@link #encoded} needs a save: it differs from the stored value, or from the value that a save in
     * flight is about to store.
     */
    boolean isUnsaved() {
        boolean isStored = encoded.equals(stored) || encoded.equals(baseline);
        return !isStored || (sending != null && !sending.equals(encoded));
    }
}
