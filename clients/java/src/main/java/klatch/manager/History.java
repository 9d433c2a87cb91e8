package klatch.manager;

import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What one request has read and saved so far. The request's next save sends this along with its snapshot, so that
 * klatch can detect conflicts. The snapshot normally comes from the {@link State} that the session's requests on this
 * server share. A History is guarded by {@link SharedSession#lock}.
 */
final class History {
    final Reads reads = new Reads();

    /**
     * The session's version after this request's previous save, or 0 if it has not saved. klatch merges the request's
     * next save only if the session still has this version.
     *
     * <p>Requests on this server that share a {@link State} also share their objects, so their saves are no conflict.
     * After such a save, {@link #afterSharedSave} therefore sets this field to the new version.
     */
    private long saved;
    /**
     * This request's private snapshot, or null while it uses the shared one, {@link State#wire}. It is set by
     * {@link #beforeRefresh} if another server changes the session after this request has saved. It has the attributes
     * from before that server's change, plus what this request has saved since.
     */
    private Map<String, Object> ownSnapshot;
    /** The version of the session that a save names when it sends {@link #ownSnapshot}. */
    private long ownSnapshotVersion;

    boolean hasRead(String name, boolean addedOrRemoved) {
        return reads.names().contains(name) || (addedOrRemoved && reads.hasListing());
    }

    /**
     * Is called just before the shared {@link State} is updated from klatch. If this request has already saved, and
     * another server has saved since, the request keeps the attributes from before the update in {@link #ownSnapshot}.
     *
     * <p>klatch must not merge a request's second save if anything has changed since its first. But if the second save
     * sent the updated State as its snapshot, klatch would find it equal to the stored session, and miss the change.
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
     * Is called after a save by a request that shares this one's {@link State}. If that save directly follows the
     * version in {@link #saved}, it is treated as this request's own, so that this request's next save does not
     * conflict with it.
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
