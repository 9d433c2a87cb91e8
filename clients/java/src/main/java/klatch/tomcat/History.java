package klatch.tomcat;

import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.client.Reads;
import klatch.client.Snapshot;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What one request has read and saved so far. With the request's {@link State}, it gives the snapshot for the next
 * save. It is guarded by the session's lock.
 */
final class History {
    final Reads reads = new Reads();

    /** The version of the request's previous save, or 0. This server's saves that directly follow it advance it. */
    private long saved;
    /** The request's snapshot if that is no longer the state's, and otherwise null. */
    private Map<String, Object> pinned;
    /** The state's {@link State#baseVersion} when the snapshot was pinned. */
    private long pinnedVersion;

    boolean hasRead(String name, boolean addedOrRemoved) {
        return reads.names().contains(name) || (addedOrRemoved && reads.hasListing());
    }

    /**
     * Keeps the snapshot if another server has written since the request's previous save. That server may have read the
     * save, so klatch must learn of all its changes, and not only of those that the request has read.
     */
    void beforeRefresh(State state, Revision latest) {
        if (pinned == null && saved != 0 && saved != latest.number("version")) {
            pinned = state.wire;
            pinnedVersion = state.baseVersion();
        }
    }

    void afterOwnSave(long version, Map<String, Object> written) {
        saved = version;
        if (pinned != null) {
            pinned = Revision.apply(written, pinned);
        }
    }

    /** Notes the save of another request with the same state. */
    void afterSharedSave(Revision result) {
        if (saved != 0 && saved == result.number("previous")) {
            saved = result.number("version");
        }
    }

    boolean isPinned() {
        return pinned != null;
    }

    /** Reports whether a save's snapshot equals a stored version, so that klatch may not need its content. */
    boolean equalsStoredVersion(State state, Change change) {
        return pinned == null && state.version != 0 && change.outdated.isEmpty();
    }

    /** Returns the content of a save's snapshot. */
    Map<String, Object> content(State state, Change change) {
        return Revision.apply(Revision.toWire(change.outdated), pinned == null ? state.wire : pinned);
    }

    /** Returns a save's snapshot without its content. */
    Snapshot snapshot(State state, Change change) {
        Set<String> bookkeeping =
                state.attributes.keySet().stream().filter(Names::isBookkeeping).collect(Collectors.toSet());
        return new Snapshot(version(state, change), saved, bookkeeping);
    }

    private long version(State state, Change change) {
        if (!change.outdated.isEmpty()) {
            return 0; // no version has had those values beside the state's others
        }
        return pinned == null ? state.baseVersion() : pinnedVersion;
    }
}
