package klatch.tomcat;

import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import klatch.client.Call;
import klatch.common.Revision;
import klatch.common.Values;

/**
 * One attribute of a {@link State}, on its way from {@link #value} through {@link #encoded} and {@link #sending} to
 * {@link #stored}. It is guarded by the session's lock.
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
    /** Whether the manager's filters keep the value in this JVM. */
    boolean excluded;

    /** The latest encoding of the value. */
    Object encoded;
    /** The user that this encoding names, or "". */
    String user = "";
    /** The encoding in the save that is in flight, or null. */
    Object sending;
    /** The encoding in klatch. */
    Object stored;
    /** The requests whose unsaved changes the value may have: the one that has set it, and all that have the object. */
    final Set<View> authors = new HashSet<>(2);

    /** Whether it was set while no request could save it. */
    boolean unattended;
    /** Whether it was removed at such a time, even if a request or the manager has taken that over since. */
    boolean removedByThread;
    /** Whether it has changes that a failed request had no right to make, such as one that has lost its lock. */
    boolean rejected;

    /** How the stored value encodes after decoding, which changes details such as a HashMap's capacity. */
    private Object baseline;
    /** The number of the encoding. One that began later has seen more, even if it finishes first. */
    private long encoding;
    /** The result of {@link #placeholder()}, or null if the next one must be new. */
    private Object placeholder;

    Attribute(String name, Object stored) {
        this.name = name;
        this.stored = stored;
        this.encoded = stored;
        this.placeholder = isPlaceholder(stored) ? stored : null;
        this.decoded = stored == REMOVED || placeholder != null;
    }

    /**
     * Returns what klatch stores for a value that stays in this JVM. Other servers read it as absent, but can remove
     * it, as in a logout. It stays the same until then, so that each server can keep an object of its own. After a
     * removal it is new, or a server that missed both Ann's logout and Bob's login would keep Ann's object.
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

    /** Returns an attribute with the same object. */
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
        copy.unattended = unattended;
        copy.authors.addAll(authors);
        return copy;
    }

    /** Returns an attribute with the stored value, or with the same object if only this JVM has it. */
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

    /** Takes the result of decoding, unless there is a value by now. */
    void setDecoded(Object newValue, Object newBaseline, String newUser) {
        if (!decoded) {
            set(newValue, false);
            baseline = newBaseline == REMOVED ? null : deduplicate(newBaseline);
            user = newUser;
        }
    }

    /** Notes that decoding has failed, unless there is a value by now. */
    void setUnreadable() {
        if (!decoded) {
            decoded = true;
            unreadable = true;
        }
    }

    /** Takes the result of encoding, unless there is a later one. */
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

    /** Puts the value in a save. An unchanged one keeps its stored form, or other requests would see a change. */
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

    /** Reports whether the value is known to differ from the stored one. For an object, that takes an encoding. */
    boolean isModified() {
        return decoded && Values.isPlain(value) ? !Values.encodePlain(value).equals(stored) : isUnsaved();
    }

    /** Reports whether klatch lacks the latest encoding, or will after the save in flight. */
    boolean isUnsaved() {
        boolean isStored = encoded.equals(stored) || encoded.equals(baseline);
        return !isStored || (sending != null && !sending.equals(encoded));
    }
}
