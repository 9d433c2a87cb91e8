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
 * A session's attributes, user and version under one ID, as far as this server knows them. It is guarded by
 * {@link KlatchSession#lock}.
 *
 * <p>Concurrent requests on this server normally share one State, and so one snapshot, to which each of their saves
 * adds its writes. To klatch they look like one request that saves several times, so they never conflict with each
 * other.
 */
final class State {
    final Key key;
    /**
     * The ID under which klatch stores the session. It is null before the first save, and remains the old ID until a
     * change of ID is saved.
     */
    volatile Key storedKey;

    final Map<String, Attribute> attributes = new HashMap<>();
    /**
     * The snapshot: the attributes that this server last read from klatch, plus those that it has saved since, byte for
     * byte as klatch stores them. Each update makes a new map, so a {@link History} can go on using an old one.
     */
    Map<String, Object> wire = Map.of();

    /**
     * The version of the session whose attributes equal this object's stored values. The next request sends it in
     * If-None-Match. It is 0 if no version is known to be equal, which makes the next request read the whole session.
     */
    volatile long version;
    /** The session's version after the latest save by a request that uses this object, or 0. */
    volatile long lastSaved;
    /** The version of the session up to which this object includes all changes that other servers have saved. */
    private volatile long lastRead;

    volatile String user = "";
    volatile boolean hasListener;

    State(Key key, Key storedKey) {
        this.key = key;
        this.storedKey = storedKey;
    }

    /**
     * Returns a copy that has only the stored values, without unsaved changes. The copy deserializes its own objects.
     * It shares only the objects that klatch does not store, because they are excluded or not serializable.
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
     * Returns a copy of this State for requests that must go on with their old values, because another server has
     * changed the session or their save has lost. The given attributes move to the copy, with their objects and unsaved
     * changes. In this State, which later requests get, those attributes go back to their stored values.
     */
    State split(Collection<Attribute> taken) {
        State fork = fork(key);
        fork.lastRead = lastRead;
        fork.lastSaved = lastSaved;
        for (Attribute attribute : taken) {
            fork.attributes.put(attribute.name, attribute);
            Attribute rest = attribute.reverted();
            rest.writers.clear();
            // A background thread has removed the attribute, perhaps to log the user out. The request that takes the
            // copy may be an event stream that does not save for hours. So remove the attribute here too, where the
            // next request or the manager will save the removal.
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
     * Reports whether the session's stored value of an attribute has changed since a request got the given Attribute
     * object. For example, a page has read the cart, and a locked checkout on this server has then saved a new one.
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
     * <p>The result is false if the reply is even older than newestBefore. A node returns such a version only after the
     * store was rolled back, so the reply must replace this server's newer values.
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
     * Compares a version of the session that klatch has returned with the stored values that this object has. It
     * returns the attributes that differ, each with its value in the given version, or with {@link Attribute#REMOVED}
     * if that version lacks the attribute.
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
        // A 304 would not tell the next request that a login has replaced this ID, so it must read everything.
        version = revision.isReplaced() ? 0 : lastRead;
        String previousUser = user;
        readMetadata(revision);
        if (!changes.isEmpty() && !previousUser.isEmpty() && !previousUser.equals(user)) {
            // Ann has logged out on another server. There, the values that only this JVM has read as absent, so the
            // logout may not have removed them. Remove them now, or the session's next user would get them.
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
