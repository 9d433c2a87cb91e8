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
import klatch.session.Stamps;
import org.springframework.util.Assert;

/**
 * One request's copy of a session's attributes, with a record of what the request has read and written. All names are
 * {@linkplain Names#escape escaped}. This class is thread-safe, and never calls the cluster, so WebFlux's event loop
 * may use it.
 *
 * <p>As in Spring's repositories, setAttribute only marks an attribute, and the next save serializes the value. So if a
 * handler assigns the cart and then adds an item, the item is saved. An item that the handler adds after that save
 * needs another setAttribute, unless the {@link SavePolicy} saves changes in place.
 */
final class Attributes {
    /** The prefix of the repository's own attributes, which the application does not see. */
    static final String BOOKKEEPING = "klatch:";

    /** An attribute that has been decoded or assigned. */
    private static final class Entry {
        /** The attribute's current value, or null if the attribute is absent. */
        Object value;
        /** The object that the attribute had when it was deserialized, or when a save last serialized it. */
        Object original;
        /**
         * The encoding of {@link #original}, made when that object was deserialized or last serialized by a save. The
         * next save encodes the value again, and compares the two encodings to detect a change in place. Comparing with
         * the bytes in the cluster would find false changes: a HashMap, for example, may have another capacity after
         * deserialization, and then encodes differently.
         */
        Object baseline;
    }

    private final Codec codec;
    private final SavePolicy policy;
    private final Map<String, Entry> entries = new HashMap<>();
    /**
     * The entries that this request had before a locked block reloaded the session, for those attributes that another
     * request had changed. The application may still hold the old objects, and assign them again, which
     * {@link #ignorePutBack} detects.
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
     * Replaces the attributes by a version from the cluster. The request's unsaved writes are discarded, except for the
     * attributes in keptWrites.
     *
     * <p>An object that is already deserialized is reused, unless another request has changed its attribute. That is
     * because a handler may get the cart, enter a locked block, which calls this method, and then add to the cart that
     * it already has. The handler needs no getAttribute for that, so each reused object counts as read.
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

    /** Returns an attribute's value, or null, and records the read. The value is deserialized on first use. */
    synchronized Object get(String name) throws Codec.UnreadableException {
        if (assigned.contains(name)) {
            // This call may come from Spring, and not from the application: klatch's session wrapper marks an attribute
            // as assigned, and then calls Spring's setAttribute, which gets the old value before replacing it. So
            // record no read, and return null instead of throwing if the old value cannot be deserialized.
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
     * Returns the value that an attribute will have in the cluster once the writes from {@link #collectWrites} are
     * saved. This does not count as a read by the application.
     *
     * <p>The result can differ from the object that the application holds. For example, a handler may swap the
     * Authentication in the SecurityContext for one call. Unless a save writes that change, the result still has the
     * old Authentication.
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
     * Reports whether the application may already have acted on this session's attributes. If so, the request cannot
     * safely continue with an empty session after an attribute turns out to be unreadable. Getting a value, listing the
     * names and assigning an attribute all count. Asking for an absent attribute does not.
     */
    synchronized boolean areUsed() {
        return used;
    }

    /**
     * Marks an attribute as written. Until the next save, getting its value does not count as a read, because that
     * value is the request's own, or is about to be replaced.
     */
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
     * Cancels an assignment that only puts back, unchanged, an object from before a locked block reloaded the session.
     * For example:
     *
     * <ol>
     *   <li>A handler gets the cart.
     *   <li>The handler enters a locked block, which loads the empty cart from another tab's checkout.
     *   <li>When the handler ends, {@code @SessionAttributes} assigns the cart from step 1. Saving that cart would undo
     *       the checkout.
     * </ol>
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
        // Assigning the same object again, without changing it, does not count as a write. Spring does that for each
        // @SessionScope bean that a request has used. If it counted, a page that has only shown the cart would write
        // the old cart over an item that another tab has added.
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

    /** Shows the values of these writes, which come from {@link #collectWrites}, to "stamps". */
    synchronized void findStamps(Set<String> writes, Stamps stamps) {
        entries.forEach((name, entry) -> {
            if (writes.contains(name)) {
                stamps.examine(name, entry.original, isStored(name) ? () -> storedValue(name) : null);
            }
        });
    }

    private Object storedValue(String name) {
        try {
            return codec.decode(name, storedForm(name));
        } catch (Codec.UnreadableException e) {
            return null; // the request is replacing a value that it could not have read
        }
    }

    /** Records that the cluster has saved these writes, which become part of the request's snapshot. */
    synchronized void saved(Map<String, Object> writes) {
        stored = Revision.apply(writes, stored);
        writes.forEach(unsaved::remove);
        // Count each saved value as read, unless it is a string, boolean or number. A handler that has saved a cart
        // still holds that object, and may add to it without calling getAttribute. The node must know that the next
        // save builds on this cart, in case another request changes the cart in between.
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
