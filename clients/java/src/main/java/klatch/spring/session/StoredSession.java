package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.Predicate;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.Key;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.session.Changes;
import klatch.session.RemoteSession;
import klatch.session.RemoteSession.Outcome;
import klatch.session.Stamps;
import klatch.session.Write;

/**
 * What the cluster has stored of a {@link KlatchSession}, and Spring Session's rules for its {@link RemoteSession}. A
 * method that calls the cluster must run inside {@link Visit#call}, which keeps two threads of one request from calling
 * the cluster at once.
 */
final class StoredSession {
    /**
     * The attribute with the application's name. A node lists the sessions that were stored without a name for every
     * application of the tenant. This attribute shows to which of them such a session belongs.
     */
    static final String APPLICATION = Attributes.BOOKKEEPING + "application";
    /**
     * The attribute with the full timeout of a session that was imported from another repository. If a session had 5 of
     * its 30 minutes left, the import stores it with an idle timeout of 5 minutes, and puts the 30 here. The session's
     * first request sets the idle timeout back to 30 minutes, and removes this attribute.
     */
    private static final String TIMEOUT = Attributes.BOOKKEEPING + "timeout";
    /**
     * The attribute with the creation time that the application sees. The node's own creation time cannot serve for
     * that, because it starts anew when a session is imported, or gets another user.
     */
    private static final String CREATED = Attributes.BOOKKEEPING + "created";

    static final List<String> BOOKKEEPING = List.of(APPLICATION, TIMEOUT, CREATED);

    final Visit visit;
    final RemoteSession remote;
    /**
     * The key under which the session is stored, or null before the first save. After changeSessionId, this remains the
     * old key until a save has succeeded.
     */
    volatile Key key;

    /** Whether the session is known to have ended, so that there is nothing left to save or to lock. */
    volatile boolean ended;
    /**
     * Whether the application has asked for an attribute that cannot be deserialized. The next save then deletes the
     * stored session, and creates a new one.
     */
    volatile boolean abandoned;

    /** The session's version after this request's last save, or 0 if it has saved nothing. */
    volatile long lastWrite;

    private final KlatchSession session;
    private final Sessions sessions;
    private volatile Duration timeout;
    /**
     * The request's writes that have lost a conflict, and that the node has therefore not saved. Spring saves several
     * times in one request, and the same writes would only lose again. So a later save is skipped if it has exactly
     * these writes.
     */
    private volatile Map<String, Object> dropped = Map.of();

    private volatile String user = "";
    private boolean hasListener;
    // The next three fields are the request's snapshot. "wire" has the attributes that the request has loaded, plus its
    // own saved writes, in their stored form. "version" and "saved" are explained in docs/contributing/clients.md,
    // under "Saving".
    private Map<String, Object> wire = Map.of();
    private long version;
    private long saved;

    StoredSession(KlatchSession session, Visit visit) {
        this.session = session;
        this.visit = visit;
        sessions = visit.sessions;
        remote = new RemoteSession(sessions.engine, visit);
    }

    /**
     * Reads the session that a request's cookie names, and reports whether it exists.
     *
     * @param after the version of the browser's last write, or 0. The node returns no older version of the session.
     * @param exclusive whether to take the session's lock too, as on a locked path
     */
    boolean load(long after, boolean exclusive) {
        Predicate<Revision> show = revision -> {
            show(revision);
            return true;
        };
        if (!remote.load(session.key, after, 0, exclusive ? this::logOverdueLock : null, show)) {
            return false;
        }
        if (wire.containsKey(TIMEOUT)) {
            restoreTimeout();
        }
        sessions.oidcLogins.renewIfDue(session, user);
        return true;
    }

    /**
     * Replaces the request's copy of the session by a version that was read from the cluster, and discards the unsaved
     * changes.
     */
    void show(Revision revision) {
        show(revision, Set.of());
    }

    private void show(Revision revision, Set<String> keptWrites) {
        key = session.key;
        wire = revision.wire();
        version = revision.number("version");
        saved = 0;
        dropped = Map.of();
        user = revision.text("user");
        hasListener = revision.text("listener") != null;
        long idle = revision.number("idleSeconds");
        timeout = wire.containsKey(TIMEOUT)
                ? Duration.parse((String) wire.get(TIMEOUT))
                : Duration.ofSeconds(idle > 0 ? idle : -1);
        session.setMaxInactiveInterval(timeout);
        session.created = Instant.parse((String) wire.getOrDefault(CREATED, revision.text("created")));
        if (!session.touched) {
            session.lastAccess = Instant.parse(revision.text("lastAccess"));
        }
        session.attributes.load(revision, keptWrites);
    }

    /**
     * Restores the full idle timeout of an imported session, which was stored with a shorter one; see {@link #TIMEOUT}.
     * If the call fails, this request is still served, and the session's next request tries again.
     */
    private void restoreTimeout() {
        Write write = newWrite(session.key, user);
        write.fields.put("idle", idle(timeout));
        write.written = Map.of(TIMEOUT, Call.REMOVED);
        write.snapshot = newSnapshot();
        remote.offer(write);
    }

    /**
     * Stores an imported session with its remaining lifetime. It returns false if a session with this ID exists in the
     * cluster, or has recently ended there. Both can happen when the import runs twice.
     */
    boolean importWith(Duration remaining) {
        Map<String, Object> writes = collectWrites();
        Write write = writeOf(writes);
        write.written.put(TIMEOUT, session.getMaxInactiveInterval().toString());
        write.fields.put("idle", idle(remaining));
        return remote.store(write);
    }

    /**
     * Serializes the attributes that a save would write now, and returns them. It does not call the cluster, so
     * WebFlux's event loop may use it.
     */
    Map<String, Object> collectWrites() {
        return session.attributes.collectWrites(remote.hasLock());
    }

    /** Reports whether there is anything to save. To find out, it serializes the changed attributes. */
    boolean needsSave() {
        return !ended && needsSave(collectWrites());
    }

    /**
     * Reports whether the next save is a logout, because the request has removed the session's user. To find out, it
     * serializes the changed attributes.
     */
    boolean logsOut() {
        return !ended && !user.isEmpty() && userAfter(collectWrites()).isEmpty();
    }

    private boolean needsSave(Map<String, Object> writes) {
        if (remote.lostPage && key == null) {
            // This request has tried to create a session. The node has refused, because the visitor has just logged in
            // on another tab. If a second try succeeded, its cookie would overwrite the cookie of that login. So try
            // again only if this request itself logs a user in.
            return visit.credentials.logsIn(userAfter(writes));
        }
        return !session.key.equals(key)
                || !session.getMaxInactiveInterval().equals(timeout)
                || !(writes.isEmpty() || writes.equals(dropped));
    }

    /**
     * Saves the request's changes, if there are any.
     *
     * @param status the response's status, or {@link Visit#NO_STATUS} for an explicit save
     * @param release whether to release the session's lock too
     */
    void save(int status, boolean release) {
        if (session.getMaxInactiveInterval().isZero()) {
            delete();
        }
        if (ended) {
            return;
        }
        if (abandoned) {
            deleteAbandoned();
        }
        Map<String, Object> writes = collectWrites();
        if (needsSave(writes)) {
            write(writes, status, release);
        } else if (session.touched && !visit.isRequest()) {
            touch();
        }
        if (release) {
            remote.unlock();
        }
    }

    /**
     * Deletes the stored session, because one of its attributes cannot be deserialized. The request then continues as
     * if its cookie had named no session. The SessionDeletedEvent comes later, when {@link Events} polls the cluster
     * for ended sessions.
     */
    private void deleteAbandoned() {
        if (remote.replaced) {
            remote.forgetLock();
        } else {
            remote.delete(key, false, false);
        }
        visit.credentials.forgetSession();
        abandoned = false;
        key = null;
        user = "";
        wire = Map.of();
    }

    /**
     * Restarts the idle timeout, by reading the session from the cluster. This is needed when code outside a request,
     * such as a WebSocket's handler, has called setLastAccessedTime, but has changed nothing that a save would write.
     */
    private void touch() {
        if (wire.containsKey(TIMEOUT)) {
            restoreTimeout();
        }
        session.touched = false;
        remote.touch(key);
    }

    private void write(Map<String, Object> writes, int status, boolean release) {
        boolean isNew = key == null;
        Outcome outcome = remote.save(new Save(writes, status, release));
        if (outcome != Outcome.SAVED) {
            // If the node has ended the session, the SessionDeletedEvent comes later, when Events polls the cluster.
            ended |= outcome == Outcome.ENDED || outcome == Outcome.GONE;
            dropped = writes;
            if (!isNew) {
                session.setMaxInactiveInterval(timeout);
            }
            return;
        }
        if (isNew) {
            visit.afterCall(() -> sessions.events.created(session));
        }
        // If the session has an OpenID Connect login, the cluster has records by which a logout token finds the
        // session's user (see OidcAliases). Update those records if this save has raised the timeout or changed the
        // user.
        sessions.oidcLogins.renewIfDue(session, user);
    }

    /** Spring Session's side of one save. */
    private final class Save implements Changes {
        private final Duration newTimeout = session.getMaxInactiveInterval();
        private final Map<String, Object> writes;
        private final int status;
        private final Write write;

        Save(Map<String, Object> writes, int status, boolean release) {
            this.writes = writes;
            this.status = status;
            write = writeOf(writes);
            write.releases = release;
        }

        @Override
        public Write prepare(boolean withContent) {
            if (key == null) {
                write.snapshot = Snapshot.empty(sessions.bookkeeping).withStatus(status);
            } else {
                write.snapshot = withContent ? snapshotOf(status).withContent(wire) : snapshotOf(status);
            }
            return write;
        }

        @Override
        public void findStamps(Stamps stamps) {
            session.attributes.findStamps(writes.keySet(), stamps);
        }

        @Override
        public void accept(Write sent, Reply reply) {
            Revision result = Revision.of(reply);
            hasListener = result.text("listener") != null;
            lastWrite = result.number("version");
            version = reply.snapshotVersion();
            saved = reply.savedVersion();
            if (reply.isDroppedWhole()) {
                return;
            }
            dropped = lostWrites(writes, reply);
            writes.keySet().removeAll(dropped.keySet());
            sent.written.keySet().removeAll(Revision.toWire(dropped).keySet());
            session.attributes.saved(writes);
            wire = Revision.apply(sent.written, wire);
            key = sent.key;
            user = sent.user;
            timeout = newTimeout;
        }

        @Override
        public boolean lose() {
            return session.key.equals(key);
        }
    }

    /**
     * Returns the writes that have lost a conflict, in a save whose other writes the node has stored. For example, a
     * GET reads "cart", and writes "cart" and "theme". If a locked checkout has changed "cart" meanwhile, the node
     * stores only "theme", and this method returns the write of "cart".
     */
    private static Map<String, Object> lostWrites(Map<String, Object> writes, Reply reply) {
        if (!reply.isDropped()) {
            return Map.of();
        }
        var lost = new HashMap<>(writes);
        lost.keySet().removeIf(name -> reply.keeps(Names.accepted(name)));
        return lost;
    }

    /** Returns the call for the given attributes, and for the request's changes of the ID, the user and the timeout. */
    private Write writeOf(Map<String, Object> writes) {
        Write write = newWrite(session.key, userAfter(writes));
        write.written = Revision.toWire(writes);
        Duration newTimeout = session.getMaxInactiveInterval();
        if (write.hasNewKey() || !newTimeout.equals(timeout)) {
            write.fields.put("idle", idle(newTimeout));
            write.written.put(TIMEOUT, Call.REMOVED);
        }
        if (write.hasNewKey()) {
            write.written.put(CREATED, session.created.toString());
            write.written.put(APPLICATION, sessions.application);
        }
        if (write.hasNewKey() && write.endsLogin()) {
            // When a new ID comes with a logout or a change of user, the node starts an empty session. But Spring's
            // applications expect a change of ID to keep the attributes. So send the unchanged attributes too.
            wire.forEach(write.written::putIfAbsent);
        }
        if (sessions.events.areWanted() && (!hasListener || write.hasNewKey())) {
            write.fields.put("listener", sessions.engine.queue.name);
        }
        return write;
    }

    private Write newWrite(Key newKey, String newUser) {
        var write = new Write(key, newKey, user, newUser);
        write.after = Math.max(version, lastWrite);
        if (!visit.isRequest() && !write.hasNewKey()) { // an administrator or a job changes someone else's session
            write.confirms = true;
            write.passive = !session.touched;
        }
        return write;
    }

    private Snapshot newSnapshot() {
        return new Snapshot(version, saved, sessions.bookkeeping);
    }

    /** Returns a save's snapshot, without the attributes. The node asks for those if another request has saved. */
    private Snapshot snapshotOf(int status) {
        return newSnapshot().withReads(session.attributes.reads()).byAttribute().withStatus(status);
    }

    private String userAfter(Map<String, Object> writes) {
        if (writes.keySet().stream().noneMatch(sessions.users::isIdentifiedBy)) {
            return user;
        }
        try {
            for (String name : sessions.users.names()) {
                String named = sessions.users.namedBy(name, session.attributes.peek(name));
                if (!named.isEmpty()) {
                    return named;
                }
            }
            return "";
        } catch (Codec.UnreadableException e) {
            // An attribute that may hold the user cannot be deserialized, perhaps because a newer version of the
            // application has written it. That does not mean that the user has logged out, so keep the session's user.
            return user;
        }
    }

    private static String idle(Duration timeout) {
        return timeout.isNegative() ? "never" : timeout.plusNanos(999_999_999).toSeconds() + "s";
    }

    /**
     * Ends the session, and publishes a SessionDeletedEvent. If another request has ended the session first, this
     * method publishes nothing.
     */
    void delete() {
        if (key != null && !ended) {
            Reply reply = remote.delete(key, true, !visit.isRequest());
            if (!reply.isGone()) {
                visit.afterCall(() -> sessions.events.deleted(session, reply.receipt()));
            }
        }
        ended = true;
    }

    /**
     * Takes the lock for a locked block, and brings the request's copy of the session up to date. It returns false if
     * the request already has the lock, or has no stored session to lock. docs/contributing/clients.md has the steps,
     * under "Locking".
     */
    boolean lock() {
        if (key == null || ended || remote.hasLock()) {
            return false;
        }
        if (!session.key.equals(key) || logsOut()) {
            save(200, false);
        }
        if (ended) {
            return false;
        }
        Revision latest =
                Revision.of(remote.tryLock(key, lastWrite, this::logOverdueLock).orThrow());
        Map<String, Object> writes = collectWrites();
        if (!needsSave(writes)) {
            show(latest);
        } else if (latest.wire().equals(wire)) {
            version = latest.number("version");
            saved = 0;
        } else if (userAfter(writes).equals(user)) {
            reloadKeeping(writes, latest);
        } else {
            // The request has changed the user before the block. A dry run, in which the node checks writes for
            // conflicts without storing them, cannot include a change of user. So really save the writes now, and load
            // the result.
            save(200, false);
            show(remote.loadLatest(key));
        }
        return true;
    }

    /**
     * Reloads the session for a locked block, when the request has unsaved writes from before the block. This method
     * sends those writes as a dry run, in which the node checks them for conflicts, but stores nothing. The writes that
     * the node would accept stay in the request's copy of the session, and are saved at the end of the block.
     * So other requests see those writes only together with the block's own.
     */
    private void reloadKeeping(Map<String, Object> writes, Revision latest) {
        Write write = newWrite(key, user);
        write.written = Revision.toWire(writes);
        write.snapshot = snapshotOf(200).withContent(wire);
        var stamps = new Stamps();
        session.attributes.findStamps(writes.keySet(), stamps);
        Reply reply = remote.dryRun(write, stamps);
        var kept = new HashSet<>(writes.keySet());
        kept.removeIf(name -> !reply.keeps(Names.accepted(name)));
        Duration ownTimeout = session.getMaxInactiveInterval();
        boolean keepsTimeout = !ownTimeout.equals(timeout);

        show(latest, kept);
        if (keepsTimeout) {
            session.setMaxInactiveInterval(ownTimeout);
        }
    }

    private void logOverdueLock() {
        Sessions.log(Level.ERROR, "klatch: a request has held " + session + " too long, and lost its lock", null);
    }

    /** Returns the stored session's user, or "". */
    String user() {
        return user;
    }

    /** Returns a stored attribute that is a string, or null. That does not count as a read by the application. */
    String text(String name) {
        return Objects.toString(wire.get(name), null);
    }
}
