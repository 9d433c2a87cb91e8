package klatch.client;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/**
 * What a web request has seen of its session, against which a node validates the request's save. A save first names
 * only the version. If that {@linkplain Reply#isOutdated is outdated}, it is repeated {@link #withContent}. The protocol
 * is in docs/reference/clients.md, under "Saving".
 */
public final class Snapshot {
    /** An attribute that no session has. It sorts last, so that a node names the real conflict. */
    private static final String NEVER_STORED = "~klatch:yield";
    /** More names count as a read of everything, because the nodes limit the size of a snapshot. */
    private static final int MAX_READS = 1000;

    private static final int MAX_ROUTE_LENGTH = 200;

    final Map<String, Object> fields = new HashMap<>();
    /** The stored values, or null if only the version is named. */
    Map<String, Object> values;

    private final Set<String> read = new HashSet<>();

    /**
     * Names a snapshot by its version.
     *
     * @param version the last one that the request has seen in full, or 0. The snapshot overwrites no change that a
     *     lock holder has saved after it.
     * @param saved the {@link Reply#savedVersion} of the request's previous save, or 0
     * @param bookkeeping the client's own attributes, which never conflict
     */
    public Snapshot(long version, long saved, Collection<String> bookkeeping) {
        fields.put("version", Long.toString(version));
        if (saved != 0) {
            fields.put("saved", Long.toString(saved));
        }
        if (!bookkeeping.isEmpty()) {
            fields.put("bookkeeping", bookkeeping);
        }
    }

    /** Returns the snapshot of a request that has found no session. It only tells the node whether that is a page. */
    public static Snapshot empty() {
        return new Snapshot(0, 0, Set.of()).withContent(Map.of(), new Reads());
    }

    /** Adds the attributes, exactly as they were stored, and which of them the request has read. */
    public Snapshot withContent(Map<String, Object> stored, Reads reads) {
        values = new HashMap<>(stored);
        if (reads.names().size() > MAX_READS) {
            fields.put("listed", "values");
            return this;
        }
        read.addAll(reads.names());
        fields.put("read", read);
        if (reads.hasListing()) {
            fields.put("listed", "names");
        }
        return this;
    }

    /**
     * Makes a save with content lose its conflict, by claiming a read that cannot hold. The node then drops or refuses
     * the save, and counts that, as usual. This is not for a login, rotation or logout, which never loses.
     */
    public Snapshot yielding() {
        fields.put("version", "0"); // the node would not look at the content of the current version
        values.put(NEVER_STORED, true);
        read.add(NEVER_STORED);
        return this;
    }

    /** Asks the node to merge a save with content attribute by attribute, whatever the request has read. */
    public Snapshot byAttribute() {
        fields.put("byAttribute", true);
        return this;
    }

    /** Says that the request has run without the lock, and has taken that only to have its turn for this save. */
    public Snapshot waited() {
        fields.put("waited", true);
        return this;
    }

    /** Asks the node to validate the save, and to write nothing. The call must have the lock. */
    public Snapshot dryRun() {
        fields.put("dryRun", true);
        return this;
    }

    /** Adds what names the web request in the list of conflicts. */
    public Snapshot withRequest(String framework, String method, String route) {
        int length = Math.min(route.codePointCount(0, route.length()), MAX_ROUTE_LENGTH);
        fields.put("framework", framework);
        fields.put("method", method);
        fields.put("route", route.substring(0, route.offsetByCodePoints(0, length)));
        return this;
    }

    /** Adds the response's status. With the method, it decides between dropping and refusing a save. */
    public Snapshot withStatus(int status) {
        fields.put("status", status);
        return this;
    }
}
