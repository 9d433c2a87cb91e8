package klatch.manager;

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
 * This server's copy of a session's attributes, user and version. A change of the session's ID creates a new State. A
 * State is guarded by {@link SharedSession#lock}.
 *
 * <p>Concurrent requests on this server normally share one State, and so one snapshot. Each save adds its writes to
 * that snapshot. To klatch, these requests look like one request that saves several times, so they never conflict with
 * each other.
 */
final class State {
    final Key key;
    /**
     * The ID under which klatch stores the session, or null before the session's first save. After changeSessionId,
     * {@link #key} is the new ID, while this field has the old ID until the change is saved.
     */
    volatile Key storedKey;

    final Map<String, Attribute> attributes = new HashMap<>();
    /**
     * The snapshot: the attributes that this server last read from klatch, plus those that it has saved since, byte for
     * byte as klatch stores them. Each update makes a new map, so a {@link History} can go on using an old one.
     */
    Map<String, Object> wire = Map.of();

    /**
     * The version of the stored session that has exactly this State's {@link Attribute#stored} values, or 0 if no such
     * version is known. The next request sends the version in If-None-Match, so that klatch can reply with 304. With 0,
     * the next request reads the whole session.
     */
    volatile long version;
    /** The session's version after the latest save by a request that uses this object, or 0. */
    volatile long lastSaved;
    /**
     * The latest version of the session of which this State is known to have all changes, including those of other
     * servers.
     */
    private volatile long lastRead;

    volatile String user = "";
    volatile boolean hasListener;

    State(Key key, Key storedKey) {
        this.key = key;
        this.storedKey = storedKey;
    }

    /**
     * Returns a copy of this State that has only the stored values, without unsaved changes. The copy deserializes its
     * own objects. It shares only the objects that {@linkplain Attribute#isLocal klatch does not store}, because a
     * filter excludes them.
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
     * Returns a copy of this State for requests that must keep seeing their current values. A request needs that if
     * another server has changed an attribute that it has read, or if its own save has lost a conflict.
     *
     * @param taken the attributes that those requests have used. They move to the copy, with their objects and unsaved
     *     changes. This State, which later requests get, is left with their stored values.
     */
    State split(Collection<Attribute> taken) {
        State fork = fork(key);
        fork.lastRead = lastRead;
        fork.lastSaved = lastSaved;
        for (Attribute attribute : taken) {
            fork.attributes.put(attribute.name, attribute);
            Attribute rest = attribute.reverted();
            rest.writers.clear();
            // A background thread's removal may be a logout, so it must be saved soon. The removal has just moved to
            // the fork, whose request may be an event stream that does not save for hours. So repeat the removal in
            // this State, where the next request or the manager will save it.
            if (attribute.removedInBackground) {
                rest.set(null, false);
                rest.changedInBackground = true;
            }
            attributes.put(attribute.name, rest);
        }
        return fork;
    }

    /**
     * Reports whether klatch does not know the session's ID yet, because the session's creation or its change of ID has
     * not been saved.
     */
    boolean hasNewKey() {
        return !key.equals(storedKey);
    }

    long newest() {
        return Math.max(lastRead, lastSaved);
    }

    /**
     * Returns the version that a save reports to klatch as the version of its snapshot, or 0 if none is known. The
     * snapshot, {@link #wire}, consists of that version plus anything that this server has saved since.
     */
    long baseVersion() {
        return Math.max(version, lastRead);
    }

    /** Returns the named attribute. If this State has no entry for the name, it first adds one without a value. */
    Attribute attribute(String name) {
        return attributes.computeIfAbsent(name, absent -> new Attribute(name, Attribute.REMOVED));
    }

    boolean contains(Attribute attribute) {
        return attributes.get(attribute.name) == attribute;
    }

    /**
     * Reports whether a request's own Attribute object is out of date: its stored value differs from this State's. For
     * example, a page still has the old cart, after a locked checkout on this server has saved a new one.
     */
    boolean hasReplaced(Attribute own) {
        return !attribute(own.name).stored.equals(own.stored);
    }

    List<Attribute> select(Predicate<Attribute> condition) {
        return attributes.values().stream().filter(condition).collect(Collectors.toList());
    }

    /** Returns an attribute, and the attributes that are serialized together with it in one {@link Group}. */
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
     * Translates the names of the attributes that a request has read into the names under which klatch stores them.
     * Attributes that are serialized together in a {@link Group} count as all read if one of them was.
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
     * Rewrites a node's warning about a conflict, so that it names an attribute that the application knows. Linked
     * attributes are stored together under an internal name, which the warning masks as "tomcat:linked:*". This method
     * puts the name of the group's first attribute in its place. If the session has several groups, the masked name
     * could mean any of them, so the result names the first attribute of each.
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
     * Reports whether the reply to a read is out of date, because another request on this server has read or saved a
     * newer version while the read was in flight.
     *
     * <p>A rollback of the store is the exception. It shows in a reply that is older than what this server had even
     * before the read began. That reply must replace this server's values, so the result is false.
     *
     * @param newestBefore the result of {@link #newest} when the read began
     */
    boolean isNewerThan(Revision read, long newestBefore) {
        return read.number("version") >= newestBefore && read.number("version") < newest();
    }

    /** Reports whether this object already includes all changes up to the given version of the session. */
    boolean includes(Revision revision) {
        return revision.number("version") <= lastRead;
    }

    /**
     * Compares a version of the session that klatch has returned with this State's stored values, and returns the
     * attributes that differ. Each name maps to its value in the given version, or to {@link Attribute#REMOVED} if that
     * version lacks the attribute.
     */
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
     * Updates this object to a version of the session that klatch has returned.
     *
     * @param changes the result of {@link #changesIn} for that version
     * @param dropped is called with the old Attribute object of each attribute that is replaced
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
        version = lastRead;
        String previousUser = user;
        readMetadata(revision);
        if (!changes.isEmpty() && !previousUser.isEmpty() && !previousUser.equals(user)) {
            // Another server has logged the user out, or has logged another user in. That server could not see the
            // values that exist only in this JVM, because a filter excludes them, so it may have left them in the
            // session. Remove them now, or the session's next user would get them.
            for (Attribute local : select(Attribute::isLocal)) {
                attributes.put(local.name, new Attribute(local.name, local.stored));
                dropped.accept(local);
            }
        }
    }

    /**
     * Updates the stored values and the version after a successful save. If another server may have changed the session
     * too, {@link #version} becomes 0, so that the next request reads the whole session.
     */
    void saved(Revision result, Collection<Attribute> sent, Map<String, Object> written) {
        // If this save has changed the session's ID, forget the versions that were read, because they belong to the old
        // ID.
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

    /**
     * Resets an attribute to its stored value for later requests. Running requests that already have the given
     * Attribute object keep its unsaved changes.
     */
    void revert(Attribute attribute) {
        attributes.replace(attribute.name, attribute, attribute.reverted());
        version = 0;
    }

    /** Drops a value that only this JVM has. The attribute then reads as absent, but has no change to save. */
    void forget(Attribute attribute) {
        attributes.replace(attribute.name, attribute, new Attribute(attribute.name, attribute.stored));
    }

    /**
     * Frees memory once no request uses the session. It removes the entries of absent attributes, and forgets which
     * requests have used each attribute.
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
