package klatch.tomcat;

import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What one request has read and saved so far. The request's next save sends this to klatch for validation, along with
 * the snapshot's attributes, which normally come from the shared {@link State}. It is guarded by
 * {@link KlatchSession#lock}.
 */
final class History {
    final Reads reads = new Reads();

    /**
     * The session's version after this request's previous save, or 0. If the very next save comes from a request that
     * shares this one's {@link State}, the field advances to that save's version, so that klatch sees no conflict
     * between the two requests.
     */
    private long saved;
    /**
     * The session's attributes from before another server changed them, as set aside by {@link #beforeRefresh}. It is
     * null while the request uses the shared snapshot, {@link State#wire}.
     */
    private Map<String, Object> ownSnapshot;
    /** The version of the session that a save names when it sends {@link #ownSnapshot}. */
    private long ownSnapshotVersion;

    boolean hasRead(String name, boolean addedOrRemoved) {
        return reads.names().contains(name) || (addedOrRemoved && reads.hasListing());
    }

    /**
     * Sets the current snapshot aside for this request, if the request has already saved, and the shared {@link State}
     * is about to be updated with a later save of another server.
     *
     * <p>A request's second save may merge only if nothing at all has changed since its first, because the other server
     * may have acted on that first save. If the second save sent the updated snapshot, klatch would find it equal to
     * the stored session, and miss the conflict.
     */
    void beforeRefresh(State state, Revision latest) {
        if (ownSnapshot == null && saved != 0 && saved != latest.number("version")) {
            ownSnapshot = state.wire;
            ownSnapshotVersion = state.baseVersion();
        }
    }

    void afterOwnSave(long version, Map<String, Object> written) {
        saved = version;
        if (ownSnapshot != null) {
            ownSnapshot = Revision.apply(written, ownSnapshot);
        }
    }

    /**
     * Notes a save by a request that shares this one's {@link State}, so that klatch does not count that save as a
     * conflicting change.
     */
    void afterSharedSave(Revision result) {
        if (saved != 0 && saved == result.number("previous")) {
            saved = result.number("version");
        }
    }

    boolean hasOwnSnapshot() {
        return ownSnapshot != null;
    }

    /**
     * Reports whether a save's snapshot equals one stored version, so that the save can first try with only that
     * version's number.
     */
    boolean equalsStoredVersion(State state, Change change) {
        return ownSnapshot == null && state.version != 0 && change.outdated.isEmpty();
    }

    /** Returns the attributes that a save sends as its snapshot. */
    Map<String, Object> content(State state, Change change) {
        return Revision.apply(Revision.toWire(change.outdated), ownSnapshot == null ? state.wire : ownSnapshot);
    }

    /** Returns the short form of a save's snapshot, which names a version but has no attributes. */
    Snapshot snapshot(State state, Change change) {
        Set<String> bookkeeping =
                state.attributes.keySet().stream().filter(Names::isBookkeeping).collect(Collectors.toSet());
        return new Snapshot(version(state, change), saved, bookkeeping);
    }

    private long version(State state, Change change) {
        if (!change.outdated.isEmpty()) {
            // The snapshot mixes old values of some attributes with newer values of the others, so it equals no
            // version.
            return 0;
        }
        return ownSnapshot == null ? state.baseVersion() : ownSnapshotVersion;
    }
}
