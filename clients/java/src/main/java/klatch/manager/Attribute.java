package klatch.manager;

import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import klatch.client.Call;
import klatch.common.Revision;
import klatch.common.Values;

/**
 * One session attribute. It is guarded by {@link SharedSession#lock}.
 *
 * <p>A change passes through four fields. The application changes {@link #value}, and a request serializes the value
 * into {@link #encoded}. The encoded value is in {@link #sending} while its save is in flight, and in {@link #stored}
 * once the save has succeeded.
 */
public final class Attribute {
    /** Stands in for the encoded value of an attribute that is absent or has been removed. */
    static final Object REMOVED = Call.REMOVED;
    /** The key in the JSON object of a {@link #placeholder()}, as in <code>{"Local":"5f1c..."}</code>. */
    private static final String LOCAL = "Local";

    final String name;

    boolean decoded;
    /**
     * The value that the application sees, or null if the attribute is absent. It is valid only if {@link #decoded} is
     * true.
     */
    Object value;
    /** Whether the value is null only because decoding has failed. */
    boolean unreadable;
    /**
     * Whether a setting such as sessionAttributeNameFilter forbids storing the value in klatch, so that only this JVM
     * has it.
     */
    boolean excluded;

    /** The value in the form that klatch stores, as of its latest serialization. It may not be saved yet. */
    Object encoded;
    /**
     * The name of the logged-in user if {@link #encoded} contains one, as a Spring Security context does, or else "".
     */
    String user = "";
    /** The encoded value that a save in flight is sending to klatch, or null. */
    Object sending;
    /** The encoded value that klatch stores, as of this server's last read or save. */
    public Object stored;
    /**
     * The requests that may have made the value's unsaved changes: the request that has assigned the value, and all
     * requests that got the object from getAttribute. The changes may be based on anything that these requests have
     * read. So whichever request saves the value must report the reads of all these requests, for the node's conflict
     * check.
     */
    final Set<View> writers = new HashSet<>(2);

    /**
     * Whether a background thread has changed the value, and no running request is going to save it. The session's next
     * request or the manager's periodic task will save it, whichever comes first.
     */
    boolean changedInBackground;
    /**
     * Whether a background thread has removed the attribute while no running request was going to save the removal.
     * Such a removal may be a logout, so {@link State#split} must not undo it when it discards unsaved changes.
     * {@link #changedInBackground} cannot tell it that, because that flag is cleared before the save.
     */
    boolean removedInBackground;
    /**
     * Whether other requests must not save this value. Overlapping requests share the object, so it may contain the
     * changes of a request that has failed. The flag is set only if that request held the session's lock, or used this
     * attribute to change the session's user.
     */
    boolean rejected;

    /**
     * The bytes that resulted from deserializing the stored value and at once serializing it again, or null. That round
     * trip alone can change the bytes, as with a HashMap's capacity. So a value whose serialized form equals these
     * bytes counts as unchanged.
     */
    private Object baseline;
    /**
     * The {@linkplain Views#nextEncoding sequence number} of the serialization that has produced {@link #encoded}. If
     * two requests serialize the value at once, the serialization that began later wins, because it includes more
     * changes.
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
     * Returns the random placeholder that klatch stores in place of a value that only this JVM has, because the value
     * is {@link #excluded}. Other servers read the attribute as absent, but can remove it, as in a logout.
     *
     * <p>A server discards its object when the stored placeholder changes. So assigning another such value keeps the
     * placeholder, and the other servers keep their own objects. But a value that is assigned after a removal gets a
     * new placeholder. Suppose that Ann logs out on another server, and Bob logs in and sets the attribute there. If
     * the placeholder were the same, this server would see no change, and give Ann's object to Bob.
     */
    Object placeholder() {
        if (placeholder == null) {
            placeholder = Map.of(LOCAL, UUID.randomUUID().toString());
        }
        return placeholder;
    }

    /** Reports whether klatch stores a {@link #placeholder()} for the attribute. */
    boolean hasPlaceholder() {
        return isPlaceholder(stored);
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
     * Returns a copy of this attribute without the unsaved changes. The copy deserializes the stored value again when
     * it is read. If only this JVM has the value, there is nothing to deserialize, so the copy shares the Java object.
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
     * Sets {@link #sending} to the form that the save will send. An unchanged value is sent as the bytes that klatch
     * already stores. A new serialization of that value may have other bytes, and requests on other servers would take
     * those for a change.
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

    /**
     * Reports whether only this JVM has the value, while klatch stores a {@link #placeholder()} for it. That is the
     * case if a setting such as sessionAttributeNameFilter forbids storing it.
     */
    boolean isLocal() {
        return value != null && encoding > 0 && isPlaceholder(encoded) && encoded.equals(stored);
    }

    /**
     * Reports whether the value is known to differ from the stored one. A string, boolean or number is compared
     * directly. A change to any other object shows only after a request has serialized the object.
     */
    boolean isModified() {
        return decoded && Values.isPlain(value) ? !Values.encodePlain(value).equals(stored) : isUnsaved();
    }

    /**
     * Reports whether {@link #encoded} needs a save. It does if it differs from the stored value. Even if the two are
     * equal, it needs one if a save in flight is about to replace the stored value with something else.
     */
    boolean isUnsaved() {
        boolean isStored = encoded.equals(stored) || encoded.equals(baseline);
        return !isStored || (sending != null && !sending.equals(encoded));
    }
}
