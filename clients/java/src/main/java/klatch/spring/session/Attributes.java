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
 * One request's attributes, and what it has read and written. Names are {@linkplain Names#escape escaped}. It is
 * thread-safe, and makes no calls, so an event loop may use it.
 *
 * <p>As in Spring's repositories, an assignment only marks its attribute, and the next save serializes the value. So a
 * change in place between the two is saved, and one after that save is not.
 */
final class Attributes {
    /** The prefix of the repository's own attributes, which the application does not see. */
    static final String BOOKKEEPING = "klatch:";

    /** An attribute that has been decoded or assigned. */
    private static final class Entry {
        /** Null if the attribute is absent. */
        Object value;
        /** The value that was decoded, or last collected for a save. */
        Object original;
        /**
         * How the original encoded at that time. That differs from the stored form, because decoding changes details
         * such as a HashMap's capacity.
         */
        Object baseline;
    }

    private final Codec codec;
    private final SavePolicy policy;
    private final Map<String, Entry> entries = new HashMap<>();
    /** The names that have been set or removed since the last save. */
    private final Set<String> assigned = new HashSet<>();
    /** The names that the application has asked for since the last save. */
    private final Set<String> fetched = new HashSet<>();
    /** The encodings of the writes that have been collected, but that klatch does not have yet. */
    private final Map<String, Object> unsaved = new HashMap<>();
    /** The encodings in the request's snapshot. */
    private Map<String, Object> stored = Map.of();

    private Reads reads = new Reads();
    private boolean used;

    Attributes(Codec codec, SavePolicy policy) {
        this.codec = codec;
        this.policy = policy;
    }

    /**
     * Starts from a new snapshot, and discards the unsaved writes, except those of the given attributes. An object that
     * is still current stays, and counts as read, because the application may have kept it.
     */
    synchronized void load(Revision revision, Set<String> keptWrites) {
        var kept = new HashMap<String, Object>();
        keptWrites.forEach(name -> kept.put(name, entries.get(name).value));
        Map<String, Object> latest = revision.attributes();
        latest.keySet().removeIf(name -> Names.isInternal(name) || name.startsWith(BOOKKEEPING));
        entries.keySet().removeAll(assigned);
        entries.keySet().removeAll(unsaved.keySet());
        entries.keySet().removeIf(name -> !Objects.equals(stored.get(name), latest.get(name)));
        entries.values().removeIf(entry -> Values.isPlain(entry.value));
        startFrom(latest);
        entries.keySet().forEach(this::noteRead);
        kept.forEach(this::set);
    }

    /** Starts over as the attributes of a new session. */
    synchronized void clear() {
        entries.clear();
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
            // Spring looks at the old value in each write. Replacing one that is unreadable must not end the session.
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

    /** Returns what klatch will have after the collected writes, without any unsaved change in place. It is no read. */
    synchronized Object peek(String name) throws Codec.UnreadableException {
        return unsaved.containsKey(name) ? entries.get(name).original : codec.decode(name, storedForm(name));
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

    /** Reports whether the application has seen or assigned anything, other than finding an attribute absent. */
    synchronized boolean areUsed() {
        return used;
    }

    /** Notes a write that is about to happen. From then on, looking at the attribute is no read. */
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

    /** Serializes what a save at this moment writes, and returns all writes that klatch does not have yet. */
    synchronized Map<String, Object> collectWrites(boolean locked) {
        entries.forEach((name, entry) -> {
            if (assigned.contains(name) || policy.savesInPlace(name, entry.value, fetched.contains(name), locked)) {
                collect(name, entry);
            }
        });
        assigned.clear();
        fetched.clear();
        return new HashMap<>(unsaved);
    }

    private void collect(String name, Entry entry) {
        Object encoded = Codec.encode(name, entry.value);
        // Spring assigns each @SessionScope bean that a request has used. A page that has only shown the cart must not
        // undo another tab's addition.
        boolean isPutBack = entry.value == entry.original && Values.hasIdentity(entry.value);
        if (!encoded.equals(entry.baseline)) {
            unsaved.put(name, encoded);
        } else if (assigned.contains(name) && !isPutBack) {
            unsaved.putIfAbsent(name, storedForm(name)); // other bytes would look like a change to other requests
        }
        entry.original = entry.value;
        entry.baseline = encoded;
    }

    /** Makes writes that klatch has saved part of the snapshot. */
    synchronized void saved(Map<String, Object> writes) {
        stored = Revision.apply(writes, stored);
        writes.forEach(unsaved::remove);
        // The application still has these objects, so a later change in place depends on them.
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
