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
 * A session's content under one key, as far as this server knows it. It is guarded by the session's lock.
 *
 * <p>The requests that share a state have one snapshot, which each of their saves advances. To klatch they are like one
 * request, so they never conflict with each other.
 */
final class State {
    final Key key;
    /** The key that klatch knows: null before the first save, and the old one until a change of ID is saved. */
    volatile Key storedKey;

    final Map<String, Attribute> attributes = new HashMap<>();
    /** The snapshot, byte for byte: the last read, plus the saves since. The map is replaced, and never changed. */
    Map<String, Object> wire = Map.of();

    /** The version that all stored values are from, or 0 if they must be read again. */
    volatile long version;
    /** The version of the latest save. */
    volatile long lastSaved;
    /** The version up to which the state has all other servers' changes. */
    private volatile long lastRead;

    volatile String user = "";
    volatile boolean hasListener;

    State(Key key, Key storedKey) {
        this.key = key;
        this.storedKey = storedKey;
    }

    /** Returns a state with the stored values. It shares only those objects with this one that cannot be stored. */
    State fork(Key newKey) {
        var fork = new State(newKey, storedKey);
        attributes.forEach((name, attribute) -> fork.attributes.put(name, attribute.reverted()));
        fork.wire = wire;
        fork.version = version;
        fork.user = user;
        fork.hasListener = hasListener;
        return fork;
    }

    /** Returns a fork that has the given attributes. This state goes on with their stored values. */
    State split(Collection<Attribute> taken) {
        State fork = fork(key);
        fork.lastRead = lastRead;
        fork.lastSaved = lastSaved;
        for (Attribute attribute : taken) {
            fork.attributes.put(attribute.name, attribute);
            Attribute rest = attribute.reverted();
            rest.authors.clear();
            if (attribute.removedByThread) { // it may be a logout, which must not wait for the end of an event stream
                rest.set(null, false);
                rest.unattended = true;
            }
            attributes.put(attribute.name, rest);
        }
        return fork;
    }

    boolean hasNewKey() {
        return !key.equals(storedKey);
    }

    long newest() {
        return Math.max(lastRead, lastSaved);
    }

    /** Returns the version that {@link #wire} is based on, or 0. It has all changes up to that, and maybe later ones. */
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

    /** Reports whether a request's own attribute is based on a stored value that a save has replaced since. */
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

    /** Returns the reads with the names under which klatch stores them. Linked attributes count as one. */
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
     * Returns a node's warning with a group's stream named after its first member. The node masks the stream's name, so
     * if there are several groups, this names them all.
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
     * Reports whether the state has moved beyond a read that began when the given version was the newest. A read that
     * is older even than that shows that the store was rolled back.
     */
    boolean hasOvertaken(Revision read, long newestBefore) {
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

    /** Applies the {@link #changesIn} a revision. The attributes that they replace are passed to the consumer. */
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
        version = revision.isReplaced() ? 0 : lastRead; // only a full response says so
        String previousUser = user;
        readMetadata(revision);
        if (!changes.isEmpty() && !previousUser.isEmpty() && !previousUser.equals(user)) {
            // The other server could not see them at the logout, and the next user must not get them.
            for (Attribute local : select(Attribute::isLocal)) {
                attributes.put(local.name, new Attribute(local.name, local.stored));
                dropped.accept(local);
            }
        }
    }

    /** Applies a save. Unless it is certain that nothing else has changed, the next request reads everything. */
    void saved(Revision result, Collection<Attribute> sent, Map<String, Object> written) {
        if (hasNewKey()) { // what was read is another record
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

    /** Forgets the absent attributes and the authors, once no request is left. */
    void compact() {
        attributes.values().forEach(attribute -> attribute.authors.clear());
        attributes.values().removeIf(attribute -> !attribute.exists() && attribute.stored == Attribute.REMOVED);
    }

    private void readMetadata(Revision revision) {
        user = revision.text("user");
        hasListener = revision.text("listener") != null;
    }
}
