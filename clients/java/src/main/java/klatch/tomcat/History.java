package klatch.tomcat;

import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What one request has read and saved so far. Together with the request's {@link State}, that makes up the snapshot
 * against which klatch validates its next save. It is guarded by {@link KlatchSession#lock}.
 */
final class History {
    final Reads reads = new Reads();

    /**
     * The version that the request's previous save has produced, or 0. If another request with the same state saves
     * next, this moves on to that save's version, because the two must not conflict.
     */
    private long saved;
    /** The snapshot that {@link #beforeRefresh} has kept, or null if the request uses that of its state. */
    private Map<String, Object> ownSnapshot;
    /** The state's {@link State#baseVersion} at the time when that snapshot was kept. */
    private long ownSnapshotVersion;

    boolean hasRead(String name, boolean addedOrRemoved) {
        return reads.names().contains(name) || (addedOrRemoved && reads.hasListing());
    }

    /**
     * Keeps the request's snapshot if it has saved once, and another server has saved since. A request's second save
     * merges only if nothing at all has changed since its first, because the other server may have acted on that first
     * save. With the state's newer snapshot, klatch would not see the other server's changes.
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

    /** Notes the save of another request with the same state. */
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

    /** Returns the content of a save's snapshot. */
    Map<String, Object> content(State state, Change change) {
        return Revision.apply(Revision.toWire(change.outdated), ownSnapshot == null ? state.wire : ownSnapshot);
    }

    /** Returns a save's snapshot without its content. */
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
