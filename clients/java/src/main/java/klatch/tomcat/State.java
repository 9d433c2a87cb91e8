package klatch.tomcat;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.common.Group;
import klatch.common.Key;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * A session's content under one ID, as far as this server knows it. It is guarded by {@link KlatchSession#lock}.
 *
 * <p>The requests that share a state also share one snapshot, to which each of their saves adds its writes. To klatch
 * they look like one request that saves several times, so they never conflict with each other.
 */
final class State {
    final Key key;
    /** The key that klatch knows: null before the first save, and the old one until a change of ID is saved. */
    volatile Key storedKey;

    final Map<String, Attribute> attributes = new HashMap<>();
    /**
     * The snapshot, byte for byte as klatch stores it: the last read, plus this server's saves since. The map is never
     * changed, but replaced, so a {@link History} can keep an old one.
     */
    Map<String, Object> wire = Map.of();

    /**
     * The version of the session that equals this state's stored values, or 0 if none is known to. The next request
     * then reads the whole session, instead of asking whether it has changed.
     */
    volatile long version;
    /** The version that the latest save from this state has produced, or 0. */
    volatile long lastSaved;
    /** The version up to which the state has all other servers' changes. */
    private volatile long lastRead;

    volatile String user = "";
    volatile boolean hasListener;

    State(Key key, Key storedKey) {
        this.key = key;
        this.storedKey = storedKey;
    }

    /**
     * Returns a new state with the stored values, without unsaved changes. It deserializes its own objects, and shares
     * only those that stay in this JVM.
     */
    State fork(Key newKey) {
        var fork = new State(newKey, storedKey);
        attributes.forEach((name, attribute) -> fork.attributes.put(name, attribute.reverted()));
        fork.wire = wire;
        fork.version = version;
        fork.user = user;
        fork.hasListener = hasListener;
        return fork;
    }

    /**
     * Returns the state for requests that are being detached, and moves the given attributes there, with their objects.
     * This state goes back to the stored values of those attributes.
     */
    State split(Collection<Attribute> taken) {
        State fork = fork(key);
        fork.lastRead = lastRead;
        fork.lastSaved = lastSaved;
        for (Attribute attribute : taken) {
            fork.attributes.put(attribute.name, attribute);
            Attribute rest = attribute.reverted();
            rest.writers.clear();
            // A background thread's removal may be a logout. The detached request may be an event stream that does not
            // save for hours, so the removal stays in this state too.
            if (attribute.removedInBackground) {
                rest.set(null, false);
                rest.changedInBackground = true;
            }
            attributes.put(attribute.name, rest);
        }
        return fork;
    }

    /** Reports whether the session is new, or its ID has changed, and klatch does not know that yet. */
    boolean hasNewKey() {
        return !key.equals(storedKey);
    }

    long newest() {
        return Math.max(lastRead, lastSaved);
    }

    /**
     * Returns the version to name in a save's snapshot, or 0. {@link #wire} has all changes up to that version, and may
     * also have later saves of this server.
     */
    long baseVersion() {
        return Math.max(version, lastRead);
    }

    /** Returns an attribute, after adding an absent one if necessary. */
    Attribute attribute(String name) {
        return attributes.computeIfAbsent(name, absent -> new Attribute(name, Attribute.REMOVED));
    }

    boolean contains(Attribute attribute) {
        return attributes.get(attribute.name) == attribute;
    }

    /**
     * Reports whether a request's attribute is based on an older stored value than this state's. That happens to a
     * private attribute once the lock holder has saved.
     */
    boolean hasReplaced(Attribute own) {
        return !attribute(own.name).stored.equals(own.stored);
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
     * Returns the reads with the names under which klatch stores the attributes. Reading one of several linked
     * attributes counts as reading them all.
     */
    Reads toWire(Reads reads) {
        var stored = new Reads();
        if (reads.hasListing()) {
            stored.addListing();
        }
        for (String name : reads.names()) {
            stored.add(Names.accepted(name));
            List<String> members = Group.membersOf(attribute(name).stored);
            if (!members.isEmpty()) {
                members.forEach(member -> stored.add(Names.accepted(member)));
                stored.add(Group.streamName(members));
            }
        }
        return stored;
    }

    /**
     * Returns a node's warning about a conflict, with a name that the application knows in place of "tomcat:linked:*".
     * That is the first of the linked attributes. The node masks which group it means, so if the session has several,
     * this names the first attribute of each.
     */
    String translate(String warning) {
        String names = select(attribute -> attribute.stored instanceof Group).stream()
                .map(attribute -> Group.membersOf(attribute.stored).get(0))
                .distinct()
                .collect(Collectors.joining("\" or \""));
        return names.isEmpty()
                ? warning
                : warning.replaceAll(Names.GROUP + "[\\w*-]*", Matcher.quoteReplacement(names));
    }

    /**
     * Reports whether another request has read or saved a newer version while a read was in flight. The result is false
     * for a read that is older than what this server knew before it began: the store was rolled back, and the read is
     * right.
     *
     * @param newestBefore the result of {@link #newest} when the read began
     */
    boolean isNewerThan(Revision read, long newestBefore) {
        return read.number("version") >= newestBefore && read.number("version") < newest();
    }

    /** Reports whether the state has all changes up to a revision. */
    boolean includes(Revision revision) {
        return revision.number("version") <= lastRead;
    }

    /** Returns the stored values that are different in a revision. */
    Map<String, Object> changesIn(Revision revision) {
        revision.deduplicate(wire);
        Map<String, Object> changes = revision.attributes();
        attributes.forEach((name, known) -> {
            changes.putIfAbsent(name, Attribute.REMOVED);
            changes.remove(name, known.stored);
        });
        return changes;
    }

    /**
     * Applies a read, whose {@link #changesIn} the caller passes. The consumer gets each attribute that is replaced.
     */
    void refresh(Revision revision, Map<String, Object> changes, Consumer<Attribute> dropped) {
        changes.forEach((name, stored) -> {
            dropped.accept(attribute(name));
            attributes.put(name, new Attribute(name, stored));
        });
        wire = revision.wire();
        lastRead = revision.number("version");
        if (lastRead < lastSaved) { // the store was rolled back
            lastSaved = 0;
        }
        // A 304 would not tell the next request that a login has replaced this ID, so it must read everything.
        version = revision.isReplaced() ? 0 : lastRead;
        String previousUser = user;
        readMetadata(revision);
        if (!changes.isEmpty() && !previousUser.isEmpty() && !previousUser.equals(user)) {
            // Ann has logged out on another server, which could not see the values that stay in this JVM, and so may
            // not have removed them. The next user must not get them.
            for (Attribute local : select(Attribute::isLocal)) {
                attributes.put(local.name, new Attribute(local.name, local.stored));
                dropped.accept(local);
            }
        }
    }

    /**
     * Applies a successful save. If another server may have changed the session too, the next request reads all of it.
     */
    void saved(Revision result, Collection<Attribute> sent, Map<String, Object> written) {
        // The versions that were read belong to the old ID.
        if (hasNewKey()) {
            version = 0;
            lastRead = 0;
        }
        storedKey = key;
        lastSaved = result.number("version");
        sent.forEach(Attribute::saved);
        wire = Revision.apply(written, wire);
        boolean consecutive = version != 0 && result.continuesSnapshot();
        version = consecutive && sent.stream().allMatch(this::contains) ? lastSaved : 0;
        lastRead = Math.max(lastRead, version);
        readMetadata(result);
    }

    /** Hides an attribute's unsaved changes from later requests. */
    void revert(Attribute attribute) {
        attributes.replace(attribute.name, attribute, attribute.reverted());
        version = 0;
    }

    /**
     * Frees what only running requests need: the entries of absent attributes, and each attribute's list of writers.
     */
    void compact() {
        attributes.values().forEach(attribute -> attribute.writers.clear());
        attributes.values().removeIf(attribute -> !attribute.exists() && attribute.stored == Attribute.REMOVED);
    }

    private void readMetadata(Revision revision) {
        user = revision.text("user");
        hasListener = revision.text("listener") != null;
    }
}
