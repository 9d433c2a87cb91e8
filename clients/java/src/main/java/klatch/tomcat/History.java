package klatch.tomcat;

import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What one request has read and saved so far. The request's next save sends this history to klatch for validation,
 * along with the snapshot's attributes. Those attributes normally come from the {@link State} that this server's
 * requests share. A History is guarded by {@link KlatchSession#lock}.
 */
final class History {
    final Reads reads = new Reads();

    /**
     * The session's version after this request's previous save, or 0 if it has not saved. klatch merges the request's
     * next save only if the session has not changed since this version. Requests that share a {@link State} must not
     * conflict with each other, so {@link #afterSharedSave} advances the field past their saves.
     */
    private long saved;
    /**
     * The snapshot that this request's saves send if another server has changed the session since the request's first
     * save: the attributes from before that change. The field is null until {@link #beforeRefresh} sets it, and saves
     * then send this snapshot instead of the shared {@link State#wire}.
     */
    private Map<String, Object> ownSnapshot;
    /** The version of the session that a save names when it sends {@link #ownSnapshot}. */
    private long ownSnapshotVersion;

    boolean hasRead(String name, boolean addedOrRemoved) {
        return reads.names().contains(name) || (addedOrRemoved && reads.hasListing());
    }

    /**
     * Lets a request that has already saved keep its current snapshot. It is called just before the shared
     * {@link State} is updated with a later save of another server.
     *
     * <p>A request's second save may merge only if nothing at all has changed since its first, because the other server
     * may have acted on that first save. If the second save sent the updated snapshot, klatch would find that snapshot
     * equal to the stored session, and miss the conflict.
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
     * Reports whether a save's snapshot is exactly some version of the stored session. If so, the save's first attempt
     * can send only that version's number, instead of all attributes.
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
            // The snapshot has old values for the attributes in change.outdated, and newer values for the rest. No
            // stored version ever had that mix, so send 0, which means "version unknown".
            return 0;
        }
        return ownSnapshot == null ? state.baseVersion() : ownSnapshotVersion;
    }
}
