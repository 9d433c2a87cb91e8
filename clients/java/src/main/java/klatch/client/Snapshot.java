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
    /**
     * An attribute that no session has, for {@link #yielding}. The node reports the first attribute that is in
     * conflict, so this name sorts last, and any real conflict is reported instead.
     */
    private static final String NEVER_STORED = "~klatch:yield";
    /**
     * A request that has read more attributes than this reports that it has read all of them, because the nodes limit
     * the size of a snapshot.
     */
    private static final int MAX_READS = 1000;

    private static final int MAX_ROUTE_LENGTH = 200;

    final Map<String, Object> fields = new HashMap<>();
    /** The attributes that the request has loaded, or null if the snapshot only names their version. */
    Map<String, Object> values;

    private final Set<String> read = new HashSet<>();

    /**
     * Creates a snapshot that only names its version. That is enough unless another request has saved meanwhile.
     *
     * @param version the last version of the session that the request has seen in full, or 0. The save will not
     *     overwrite a change that was made under the lock after that version.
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

    /**
     * Returns the snapshot of a request that has found no session, and creates one. The caller adds the method and the
     * status, from which the node tells a page from an action if the creation loses to a login.
     */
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
     * Makes the save lose on purpose, when the Tomcat manager has found a conflict that the node cannot see. The
     * snapshot claims to have read a value of an attribute that no session has, so that attribute seems to have been
     * removed. The node then drops or refuses the save, and counts the conflict, like any other. Call it after
     * {@link #withContent}, and not for a login, a rotation or a logout.
     */
    public Snapshot yielding() {
        // If the version were current, the node would accept the save without looking at the content.
        fields.put("version", "0");
        values.put(NEVER_STORED, true);
        read.add(NEVER_STORED);
        return this;
    }

    /** Asks the node to merge a save with content attribute by attribute, whatever the request has read. */
    public Snapshot byAttribute() {
        fields.put("byAttribute", true);
        return this;
    }

    /**
     * Says that the request has run without the lock, and has taken it only for this save, after finding the session
     * locked. The node then treats the save as an unlocked one, whose changes others may overwrite.
     */
    public Snapshot waited() {
        fields.put("waited", true);
        return this;
    }

    /** Asks the node to validate the save, and to write nothing. The call must have the lock. */
    public Snapshot dryRun() {
        fields.put("dryRun", true);
        return this;
    }

    /** Adds the web request's framework, method and route, by which the node names it in the list of conflicts. */
    public Snapshot withRequest(String framework, String method, String route) {
        int length = Math.min(route.codePointCount(0, route.length()), MAX_ROUTE_LENGTH);
        fields.put("framework", framework);
        fields.put("method", method);
        fields.put("route", route.substring(0, route.offsetByCodePoints(0, length)));
        return this;
    }

    /**
     * Adds the response's status. If the save loses, the node decides from that and the method whether the request is
     * still served, or gets 409.
     */
    public Snapshot withStatus(int status) {
        fields.put("status", status);
        return this;
    }
}
