package klatch.tomcat;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** A session's content under one key, as far as this server knows it. It is guarded by the session's lock. */
final class State {
    final Key key;
    /** The key that klatch knows: null before the first save, and the old one until a change of ID is saved. */
    volatile Key storedKey;

    final Map<String, Attribute> attributes = new HashMap<>();
    /** Held during a save, so that an older value cannot overtake a newer one. */
    final Lock saving = new ReentrantLock();

    /** The version that all stored values are from, or 0 if they must be read again. */
    volatile long version;
    /** The version of the latest save. */
    volatile long lastSaved;
    /** The version of the latest full read. */
    private volatile long lastRead;

    String user = "";
    volatile boolean hasListener;
    /** Lets klatch detect conflicts, if session.conflict is strict. */
    String seen;
    /** The time from which saves look for overwritten attributes again. It is guarded by {@link #saving}. */
    long nextOverwriteCheck = System.nanoTime();

    State(Key key, Key storedKey) {
        this.key = key;
        this.storedKey = storedKey;
    }

    /** Returns a state with the stored values. It shares only those objects with this one that cannot be stored. */
    State fork(Key newKey) {
        var fork = new State(newKey, storedKey);
        attributes.forEach((name, attribute) -> fork.attributes.put(name, attribute.reverted()));
        fork.user = user;
        fork.hasListener = hasListener;
        return fork;
    }

    boolean hasNewKey() {
        return !key.equals(storedKey);
    }

    long newest() {
        return Math.max(lastRead, lastSaved);
    }

    /** Returns an attribute, after adding an absent one if necessary. */
    Attribute attribute(String name) {
        return attributes.computeIfAbsent(name, absent -> new Attribute(name, Attribute.REMOVED));
    }

    boolean contains(Attribute attribute) {
        return attributes.get(attribute.name) == attribute;
    }

    List<Attribute> select(Predicate<Attribute> condition) {
        return attributes.values().stream().filter(condition).collect(Collectors.toList());
    }

    /** Returns an attribute and those that are linked with it. */
    List<Attribute> groupOf(Attribute attribute) {
        var group = new ArrayList<>(List.of(attribute));
        for (String name : Group.membersOf(attribute.encoded)) {
            Attribute other = attributes.get(name);
            if (other != null && !name.equals(attribute.name) && other.encoded.equals(attribute.encoded)) {
                group.add(other);
            }
        }
        return group;
    }

    /**
     * Applies a read that began when the given version was the newest, and reports whether another server has changed
     * anything. Unchanged attributes keep their objects. The others are passed to the consumer.
     */
    boolean refresh(Snapshot snapshot, long newestBefore, Consumer<Attribute> dropped) {
        long read = snapshot.number("version");
        if (read < newestBefore) { // the store was rolled back
            attributes.values().forEach(attribute -> attribute.savedIn = 0);
            lastSaved = 0;
        } else if (read < lastRead) {
            return false;
        }
        Map<String, Object> values = snapshot.attributes();
        values.keySet().forEach(this::attribute);
        boolean changed = false;
        for (Attribute known : select(attribute -> attribute.savedIn <= read)) {
            Object stored = values.getOrDefault(known.name, Attribute.REMOVED);
            if (!stored.equals(known.stored) && !stored.equals(known.sending)) {
                known.superseded = true;
                attributes.put(known.name, new Attribute(known.name, stored));
                dropped.accept(known);
                changed = true;
            }
        }
        version = snapshot.isReplaced() ? 0 : read; // only a full response says so
        lastRead = read;
        seen = snapshot.text("seen");
        String previousUser = user;
        readMetadata(snapshot);
        if (changed && !previousUser.isEmpty() && !previousUser.equals(user)) {
            // The other server could not see them at the logout, and the next user must not get them.
            for (Attribute local : select(Attribute::isLocal)) {
                attributes.put(local.name, new Attribute(local.name, local.stored));
                dropped.accept(local);
            }
        }
        return changed;
    }

    /** Applies a save. Unless it is certain that nothing else has changed, the next request reads everything. */
    void saved(Snapshot result, Collection<Attribute> sent) {
        if (hasNewKey()) { // what was read is another record
            version = 0;
            lastRead = 0;
        }
        storedKey = key;
        lastSaved = result.number("version");
        sent.forEach(attribute -> attribute.saved(lastSaved));
        boolean consecutive = version != 0 && version == result.number("previous");
        version = consecutive && seen == null && sent.stream().allMatch(this::contains) ? lastSaved : 0;
        readMetadata(result);
    }

    /** Hides an attribute's unsaved changes from later requests. */
    void revert(Attribute attribute) {
        attributes.replace(attribute.name, attribute, attribute.reverted());
        version = 0;
    }

    /** Forgets the removed attributes, which a read in flight could otherwise have brought back. */
    void compact() {
        attributes.values().removeIf(attribute -> !attribute.exists() && attribute.stored == Attribute.REMOVED);
    }

    private void readMetadata(Snapshot snapshot) {
        if (snapshot.number("version") == newest()) {
            user = snapshot.text("user");
            hasListener = snapshot.text("listener") != null;
        }
    }
}
