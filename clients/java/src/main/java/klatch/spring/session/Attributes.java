package klatch.spring.session;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import klatch.client.Call;
import klatch.client.Reads;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.Values;
import org.springframework.util.Assert;

/**
 * One request's copy of the attributes, with a record of what it has read and written. All names are
 * {@linkplain Names#escape escaped}. It is thread-safe, and never calls the cluster, so WebFlux's event loop may use
 * it.
 *
 * <p>As in Spring's repositories, setAttribute only marks an attribute, and the next save serializes its value. So if a
 * handler assigns the cart and then adds an item, the item is saved. An item that it adds after that save is not.
 */
final class Attributes {
    /** The prefix of the repository's own attributes, which the application does not see. */
    static final String BOOKKEEPING = "klatch:";

    /** An attribute that has been decoded or assigned. */
    private static final class Entry {
        /** Null if the attribute is absent. */
        Object value;
        /** The object that the attribute had when it was deserialized, or when a save last serialized it. */
        Object original;
        /**
         * The encoding of {@link #original}, made when that object was deserialized or last serialized by a save. The
         * next save encodes the value again, and compares the two to detect a change in place. Comparing with the
         * stored bytes would not do: a HashMap may have another capacity after deserialization, and would look changed.
         */
        Object baseline;
    }

    private final Codec codec;
    private final SavePolicy policy;
    private final Map<String, Entry> entries = new HashMap<>();
    /**
     * The previous entries of attributes for which a locked block has loaded another request's value. The application
     * may still hold their objects, and assign them again; see {@link #ignorePutBack}.
     */
    private final Map<String, Entry> outdated = new HashMap<>();
    /** The names that have been set or removed since the last save. */
    private final Set<String> assigned = new HashSet<>();
    /** The names that the application has asked for since the last save. */
    private final Set<String> fetched = new HashSet<>();
    /** The encoded values that {@link #collectWrites} has found, and that the cluster has not saved yet. */
    private final Map<String, Object> unsaved = new HashMap<>();
    /** The encoded values that the request has loaded, plus its own saved writes. */
    private Map<String, Object> stored = Map.of();

    private Reads reads = new Reads();
    private boolean used;

    Attributes(Codec codec, SavePolicy policy) {
        this.codec = codec;
        this.policy = policy;
    }

    /**
     * Loads a version of the session, and discards the unsaved writes, except those named in keptWrites.
     *
     * <p>A handler may get the cart, enter a locked block, which reloads the session, and then add to that same object.
     * So an object stays in the session if no other request has changed its attribute. Such an attribute counts as
     * read, because the handler can use the object without getting it again.
     */
    synchronized void load(Revision revision, Set<String> keptWrites) {
        var kept = new HashMap<String, Object>();
        keptWrites.forEach(name -> kept.put(name, entries.get(name).value));
        Map<String, Object> latest = revision.attributes();
        latest.keySet().removeIf(name -> Names.isInternal(name) || name.startsWith(BOOKKEEPING));
        entries.keySet().removeAll(assigned);
        entries.keySet().removeAll(unsaved.keySet());
        for (String name : Set.copyOf(entries.keySet())) {
            if (!Objects.equals(stored.get(name), latest.get(name))) {
                outdated.putIfAbsent(name, entries.remove(name));
            }
        }
        entries.values().removeIf(entry -> Values.isPlain(entry.value));
        startFrom(latest);
        entries.keySet().forEach(this::noteRead);
        kept.forEach(this::set);
    }

    /** Discards all values, reads and writes, so that this object can serve a new, empty session. */
    synchronized void clear() {
        entries.clear();
        outdated.clear();
        startFrom(Map.of());
    }

    private void startFrom(Map<String, Object> snapshot) {
        stored = snapshot;
        assigned.clear();
        fetched.clear();
        unsaved.clear();
        reads = new Reads();
    }

    /** Returns a value, or null. It decodes the value on first use. */
    synchronized Object get(String name) throws Codec.UnreadableException {
        if (assigned.contains(name)) {
            // Spring's setAttribute gets the old value before it replaces it. The application has not asked for that
            // value, so record no read, and do not end the session if the value cannot be deserialized.
            return isReadable(name) ? entries.get(name).value : null;
        }
        if (!unsaved.containsKey(name)) {
            noteRead(name);
        }
        Object value = decode(name).value;
        fetched.add(name);
        used |= value != null;
        return value;
    }

    synchronized boolean isReadable(String name) {
        try {
            decode(name);
            return true;
        } catch (Codec.UnreadableException e) {
            return false;
        }
    }

    private Entry decode(String name) throws Codec.UnreadableException {
        Entry entry = entries.get(name);
        if (entry == null) {
            entry = new Entry();
            entry.value = codec.decode(name, storedForm(name));
            entry.original = entry.value;
            entry.baseline = Codec.encode(name, entry.value);
            entries.put(name, entry);
        }
        return entry;
    }

    /**
     * Returns the value that the cluster will have once the writes found by {@link #collectWrites} are saved. A change
     * in place that no save will write is ignored, such as an Authentication that a handler has set for one call. This
     * method does not count as a read by the application.
     */
    synchronized Object peek(String name) throws Codec.UnreadableException {
        return unsaved.containsKey(name) ? entries.get(name).original : codec.decode(name, storedForm(name));
    }

    /** Reports whether the request's snapshot has an attribute. That does not count as a read by the application. */
    synchronized boolean isStored(String name) {
        return stored.containsKey(name);
    }

    synchronized Set<String> names() {
        reads.addListing();
        used = true;
        var names = new HashSet<>(stored.keySet());
        entries.forEach((name, entry) -> {
            if (entry.value == null) {
                names.remove(name);
            } else {
                names.add(name);
            }
        });
        return names;
    }

    /**
     * Reports whether the application has got a value, listed the names, or assigned an attribute. Asking for an absent
     * attribute does not count.
     */
    synchronized boolean areUsed() {
        return used;
    }

    /** Marks an attribute as written. Until the next save, getting its value does not count as a read. */
    synchronized void assign(String name) {
        Assert.isTrue(!name.startsWith(BOOKKEEPING), "A session attribute's name must not begin with " + BOOKKEEPING);
        assigned.add(name);
        used = true;
    }

    /** Sets an attribute, or removes it if the value is null. */
    synchronized void set(String name, Object value) {
        assign(name);
        entries.computeIfAbsent(name, absent -> new Entry()).value = value;
    }

    /**
     * Serializes the attributes that a save must write now. The result also has the writes from earlier calls that the
     * cluster has not saved yet. "locked" says whether the request has the session's lock.
     */
    synchronized Map<String, Object> collectWrites(boolean locked) {
        outdated.forEach(this::ignorePutBack);
        entries.forEach((name, entry) -> {
            if (assigned.contains(name) || policy.savesInPlace(name, entry.value, fetched.contains(name), locked)) {
                collect(name, entry);
            }
        });
        assigned.clear();
        fetched.clear();
        return new HashMap<>(unsaved);
    }

    /**
     * Cancels the assignment of an outdated object that is unchanged. Suppose that a page gets the cart, and then
     * enters a locked block, which loads another tab's checkout. {@code @SessionAttributes} puts the old cart back when
     * the handler ends. That must not undo the checkout.
     */
    private void ignorePutBack(String name, Entry old) {
        Entry entry = entries.get(name);
        boolean isPutBack = entry != null && entry.value == old.original && Values.hasIdentity(entry.value);
        if (!isPutBack || !Codec.encode(name, entry.value).equals(old.baseline)) {
            return;
        }
        assigned.remove(name);
        if (entry.baseline == null) { // the latest value has never been decoded
            entries.remove(name);
        } else {
            entry.value = entry.original;
        }
    }

    private void collect(String name, Entry entry) {
        Object encoded = Codec.encode(name, entry.value);
        // Spring assigns each @SessionScope bean that a request has used. A page that has only shown the cart must not
        // undo another tab's addition.
        boolean isPutBack = entry.value == entry.original && Values.hasIdentity(entry.value);
        if (!encoded.equals(entry.baseline)) {
            unsaved.put(name, encoded);
        } else if (assigned.contains(name) && !isPutBack) {
            // An equal value was assigned, which still is a write. Send the bytes that are already stored: a new
            // encoding of the same value might differ from those bytes, and look like a change to other requests.
            unsaved.putIfAbsent(name, storedForm(name));
        }
        entry.original = entry.value;
        entry.baseline = encoded;
    }

    /** Records that the cluster has saved these writes, which become part of the request's snapshot. */
    synchronized void saved(Map<String, Object> writes) {
        stored = Revision.apply(writes, stored);
        writes.forEach(unsaved::remove);
        // A handler that has saved a cart still holds that object, and may add to it without getting it again. A later
        // save then depends on the saved value, so it counts as read.
        entries.forEach((name, entry) -> {
            if (writes.containsKey(name) && !Values.isPlain(entry.value)) {
                noteRead(name);
            }
        });
    }

    synchronized Reads reads() {
        var copy = new Reads();
        copy.addAll(reads);
        return copy;
    }

    private void noteRead(String name) {
        reads.add(Names.accepted(name));
    }

    private Object storedForm(String name) {
        return stored.getOrDefault(name, Call.REMOVED);
    }
}
