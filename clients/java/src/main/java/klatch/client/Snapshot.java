package klatch.client;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/**
 * What a web request has seen of its session, against which a node validates the request's save. A save first names
 * only the version. If that {@linkplain Reply#isOutdated is outdated}, it is repeated {@link #withContent}. The
 * protocol is in docs/contributing/clients.md, under "Saving".
 */
public final class Snapshot {
    /**
     * The name of the made-up attribute with which {@link #yielding} provokes a conflict. If several attributes are in
     * conflict, the node reports the one whose name sorts first. The "~" makes this name sort last, so that it does not
     * hide a real conflict.
     */
    private static final String NEVER_STORED = "~klatch:yield";
    /**
     * The most attribute names that a snapshot lists as read, because the nodes limit its size. Above that, the
     * snapshot says that the request has read the whole session.
     */
    private static final int MAX_READS = 1000;

    private static final int MAX_ROUTE_LENGTH = 200;

    private final Map<String, Object> fields = new HashMap<>();
    private final Collection<String> bookkeeping;
    /** The attributes that the request has loaded, or null if the snapshot only names their version. */
    Map<String, Object> values;

    private final Set<String> read = new HashSet<>();

    /**
     * Creates a snapshot that only names its version. That is enough unless another request has saved meanwhile.
     *
     * @param version the version of the session that the request's attributes are based on, or 0 if it is unknown. The
     *     save will not overwrite a change that another request has made under the lock after that version.
     * @param saved the {@link Reply#savedVersion} of the request's previous save, or 0
     * @param bookkeeping the client's own attributes, which never conflict
     */
    public Snapshot(long version, long saved, Collection<String> bookkeeping) {
        fields.put("version", Long.toString(version));
        if (saved != 0) {
            fields.put("saved", Long.toString(saved));
        }
        this.bookkeeping = bookkeeping;
    }

    /** Returns the JSON fields for a save. Without the content, the node looks up only the save's writes. */
    Map<String, Object> fieldsFor(Set<String> writes) {
        var all = new HashMap<>(fields);
        Collection<String> own = values != null
                ? bookkeeping
                : bookkeeping.stream().filter(writes::contains).toList();
        if (!own.isEmpty()) {
            all.put("bookkeeping", own);
        }
        return all;
    }

    /**
     * Returns the snapshot for a call that creates a session. That call loses if a concurrent login has just replaced
     * the browser's cookie. The node then needs the web request's method and status to decide whether the request is
     * still served, so the caller must add them.
     *
     * @param bookkeeping the client's own attributes, whose loss fails no request
     */
    public static Snapshot empty(Collection<String> bookkeeping) {
        return new Snapshot(0, 0, bookkeeping).withContent(Map.of());
    }

    /** Adds the attributes, exactly as they were stored. */
    public Snapshot withContent(Map<String, Object> stored) {
        values = new HashMap<>(stored);
        return this;
    }

    /** Adds which attributes the request has read. */
    public Snapshot withReads(Reads reads) {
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
     * Makes the save lose on purpose. The Tomcat manager uses this when it has found a conflict that the node cannot
     * see.
     *
     * <p>The method adds a made-up attribute to the snapshot, and marks it as read. The stored session lacks that
     * attribute, so the node concludes that another request has removed it, and handles that like any other conflict.
     *
     * <p>Call it after {@link #withContent} and {@link #withReads}, and not for a login, a rotation or a logout.
     */
    public Snapshot yielding() {
        // Send 0, which means "version unknown". With the current version, the node would accept the save without
        // comparing attributes, and would miss the fake conflict that the next lines add.
        fields.put("version", "0");
        values.put(NEVER_STORED, true);
        read.add(NEVER_STORED);
        return this;
    }

    /** Asks the node to merge each attribute separately, as Spring Session expects. */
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

    /** Names the save's writes that merely replace a time or a token, which the node cannot see in serialized values. */
    public Snapshot withStamps(Collection<String> names) {
        if (!names.isEmpty()) {
            fields.put("stamps", names);
        }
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
     * still served, or gets 409. The status 0 means that it is not known yet, and is left out.
     */
    public Snapshot withStatus(int status) {
        if (status != 0) {
            fields.put("status", status);
        }
        return this;
    }
}
