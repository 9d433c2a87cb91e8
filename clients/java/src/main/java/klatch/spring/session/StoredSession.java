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
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.ClusterLock;
import klatch.common.Identity;
import klatch.common.Key;
import klatch.common.Names;
import klatch.common.Revision;

/**
 * What the cluster has stored of a {@link KlatchSession}, and the calls that load, save, lock and end that session. A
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
    /**
     * Whether another request, such as a login, has changed the session's ID. If so, the browser may have the cookies
     * for the new ID by now, and this request's response must not overwrite those cookies.
     */
    volatile boolean replaced;
    /**
     * Whether the last save has {@linkplain Reply#isLostPage lost a race} with a login, a logout or a lock. The
     * response is still served, but must set no cookie, because the browser may have a login's cookie by now.
     */
    volatile boolean lostPage;

    /** The session's version after this request's last save, or 0 if it has saved nothing. */
    volatile long lastWrite;

    private final KlatchSession session;
    private final Sessions sessions;
    private volatile ClusterLock lock;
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
    // own saved writes, in their stored form. "version" and "saved" are explained in docs/reference/clients.md, under
    // "Saving".
    private Map<String, Object> wire = Map.of();
    private long version;
    private long saved;

    StoredSession(KlatchSession session, Visit visit) {
        this.session = session;
        this.visit = visit;
        sessions = visit.sessions;
    }

    /**
     * Reads the session that a request's cookie names, and reports whether it exists.
     *
     * @param after the version of the browser's last write, or 0. The node returns no older version of the session.
     * @param exclusive whether to take the session's lock too, as on a locked path
     */
    boolean load(long after, boolean exclusive) {
        Call call =
                exclusive ? ClusterLock.acquisition(session.key) : new Call("GET /v1/session", session.key.secret());
        Reply reply = send(call.after(after));
        Revision revision = Revision.of(reply);
        replaced = reply.isError("session-replaced") || revision.isReplaced();
        if (replaced || reply.isGone()) {
            return false;
        }
        visit.credentials.update(reply.orThrow());
        if (exclusive) {
            keepLock(reply);
        }
        show(revision);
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
        Call call = newWrite(user, false)
                .withoutWaiting()
                .change(Map.of("idle", idle(timeout)), Map.of(TIMEOUT, Call.REMOVED), newSnapshot());
        try {
            send(call);
        } catch (KlatchException e) {
            sessions.report(e);
        }
    }

    /**
     * Stores an imported session with its remaining lifetime. It returns false if a session with this ID exists in the
     * cluster, or has recently ended there. Both can happen when the import runs twice.
     */
    boolean importWith(Duration remaining) {
        Map<String, Object> writes = collectWrites();
        Map<String, Object> written = Revision.toWire(writes);
        written.put(APPLICATION, sessions.application);
        written.put(TIMEOUT, session.getMaxInactiveInterval().toString());
        written.put(CREATED, session.created.toString());
        String owner = userAfter(writes);
        Map<String, Object> fields = fields(session.key, owner);
        fields.put("idle", idle(remaining));
        Reply reply = send(newWrite(owner, false).change(fields, written));
        if (reply.isError("session-exists")) {
            return false;
        }
        reply.orThrow();
        return true;
    }

    /**
     * Serializes the attributes that a save would write now, and returns them. It does not call the cluster, so
     * WebFlux's event loop may use it.
     */
    Map<String, Object> collectWrites() {
        return session.attributes.collectWrites(hasLock());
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
        if (lostPage && key == null) {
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
            unlock();
        }
    }

    /**
     * Deletes the stored session, because one of its attributes cannot be deserialized. The request then continues as
     * if its cookie had named no session. The SessionDeletedEvent comes later, when {@link Events} polls the cluster
     * for ended sessions.
     */
    private void deleteAbandoned() {
        if (!replaced) {
            Reply reply = send(new Call("DELETE /v1/session", key.secret()).logout());
            if (!reply.isGone()) {
                reply.orThrow();
            }
        }
        forgetLock();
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
        Reply reply = send(new Call("GET /v1/sessions/" + key.id(), null).affinity(key.id()));
        if (!reply.isGone()) {
            reply.orThrow();
        }
    }

    private void write(Map<String, Object> writes, int status, boolean release) {
        Key newKey = session.key;
        Duration newTimeout = session.getMaxInactiveInterval();
        boolean hasNewKey = !newKey.equals(key);
        String newUser = userAfter(writes);
        Map<String, Object> fields = fields(newKey, newUser);
        Map<String, Object> written = Revision.toWire(writes);
        if (hasNewKey || !newTimeout.equals(timeout)) {
            fields.put("idle", idle(newTimeout));
            written.put(TIMEOUT, Call.REMOVED);
        }
        if (hasNewKey) {
            written.put(CREATED, session.created.toString());
            written.put(APPLICATION, sessions.application);
        }
        if (hasNewKey && Identity.endsLogin(user, newUser)) {
            // When a new ID comes with a logout or a change of user, the node starts an empty session. But Spring's
            // applications expect a change of ID to keep the attributes. So send the unchanged attributes too.
            wire.forEach(written::putIfAbsent);
        }

        Snapshot first = key == null ? creationSnapshot(newUser, status) : newSnapshot();
        Reply reply = send(newWrite(newUser, release).change(fields, written, first));
        if (reply.isOutdated()) {
            reply = send(newWrite(newUser, release).change(fields, written, snapshotWithContent(status)));
        }
        if (!accept(reply, release)) {
            dropped = writes;
            if (key != null) {
                session.setMaxInactiveInterval(timeout);
            }
            return;
        }

        dropped = lostWrites(writes, reply);
        writes.keySet().removeAll(dropped.keySet());
        written.keySet().removeAll(Revision.toWire(dropped).keySet());
        session.attributes.saved(writes);
        wire = Revision.apply(written, wire);
        continueAs(newKey, newUser);
        timeout = newTimeout;
        // If the session has an OpenID Connect login, the cluster has records by which a logout token finds the
        // session's user (see OidcAliases). Update those records if this save has raised the timeout or changed the
        // user.
        sessions.oidcLogins.renewIfDue(session, user);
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

    private Map<String, Object> fields(Key newKey, String newUser) {
        Map<String, Object> fields = Identity.fields(key, newKey, user, newUser, visit.credentials.rotatesGuest());
        if (sessions.events.areWanted() && (!hasListener || !newKey.equals(key))) {
            fields.put("listener", sessions.events.queue.name);
        }
        if (fields.containsKey("keepSecret") && key.equals(visit.credentials.requestedKey)) {
            sessions.warnings.sessionFixation();
        }
        return fields;
    }

    private Snapshot newSnapshot() {
        return visit.describe(new Snapshot(version, saved, sessions.bookkeeping));
    }

    /**
     * Returns the snapshot to send with the creation of a session, or null if none is needed. A creation needs one only
     * if it could {@linkplain Credentials#replacesDeadCookie lose a race with a login}. The snapshot has the request's
     * method and status, from which the node decides whether a losing request is still served.
     */
    private Snapshot creationSnapshot(String newUser, int status) {
        if (!visit.credentials.replacesDeadCookie(newUser)) {
            return null;
        }
        return withStatus(visit.describe(Snapshot.empty(sessions.bookkeeping)), status);
    }

    private static Snapshot withStatus(Snapshot snapshot, int status) {
        return status == Visit.NO_STATUS ? snapshot : snapshot.withStatus(status);
    }

    /**
     * Returns the full form of the snapshot, with its attributes and the names that the request has read. A save first
     * sends only the snapshot's version, and the node asks for the full form if another request has saved meanwhile.
     *
     * <p>The node normally merges Spring Session's saves without looking at their reads. It needs the reads only under
     * session.conflict=strict, for a login or rotation, and after another request's locked save, login or rotation.
     */
    private Snapshot snapshotWithContent(int status) {
        return withStatus(
                newSnapshot().withContent(wire, session.attributes.reads()).byAttribute(), status);
    }

    private Call newWrite(String newUser, boolean release) {
        if (key == null) {
            return visit.credentials.creation(session.key, newUser, visit.isRequest());
        }
        Call call;
        if (!session.key.equals(key)) {
            call = new Call("POST /v1/session/rotate" + query(release), key.secret());
        } else if (key.secret() == null) {
            call = new Call("POST /v1/sessions/" + key.id() + "/save" + query(release), null).affinity(key.id());
        } else {
            call = new Call("POST /v1/session/save" + query(release), key.secret());
        }
        if (Identity.endsLogin(user, newUser)) {
            call.logout();
        }
        return call.header("Klatch-Lock", lock == null ? null : lock.token).after(Math.max(version, lastWrite));
    }

    private String query(boolean release) {
        if (!visit.isRequest() && session.key.equals(key)) {
            // An administrator or a job is changing someone else's session. That session's browser gets no version
            // cookie for this write, so its next request could read the older state on another node. "confirm" prevents
            // that: the node replies only when no node can serve the older state. "passive" keeps the write from
            // restarting the idle timeout.
            return session.touched ? "?confirm" : "?confirm&passive";
        }
        return lock != null && release ? "?release" : "";
    }

    /**
     * Takes the new version from the reply to a save, and reports whether anything was saved. It throws KlatchException
     * if the request must fail.
     */
    private boolean accept(Reply reply, boolean released) {
        logConflict(reply);
        lostPage = reply.isLostPage();
        if (lostPage) {
            return false;
        }
        if (reply.isRefused() && visit.isCommitted() && session.key.equals(key)) {
            // The response has started, so it is too late for 409. The conflict is logged, and the response goes on.
            return false;
        }
        if (reply.hasEndedSession()) {
            // The save was a logout that the node could not store, so the node has ended the whole session instead. The
            // SessionDeletedEvent is published later, when the class Events polls the cluster for ended sessions.
            forget();
            return false;
        }
        if (reply.isGone() && !visit.isRequest()) {
            // Someone else's session has ended before this save. Do not throw, because that would fail the caller. For
            // example, Ann's login exceeds maximumSessions, so Spring saves an "expired" mark in her older session. If
            // she has just logged out of that one, her login must still succeed.
            ended = true;
            return false;
        }
        Revision result = Revision.of(reply.orThrow());
        visit.credentials.update(reply);
        replaced = result.isReplaced();
        hasListener = result.text("listener") != null;
        lastWrite = result.number("version");
        version = reply.snapshotVersion();
        saved = reply.savedVersion();
        if (released) {
            forgetLock();
        }
        return !reply.isDroppedWhole();
    }

    private void continueAs(Key newKey, String newUser) {
        Key oldKey = key;
        if (oldKey != null && !oldKey.equals(newKey) && !user.isEmpty() && hasListener) {
            // If the user has changed along with the ID, the node has ended the old session, and has queued it for a
            // SessionDeletedEvent. But the application has only called changeSessionId, and expects no such event. So
            // take the old session off the queue. If the user is the same, nothing was queued, and this call has no
            // effect.
            sessions.events.queue.dismiss(oldKey);
        }
        key = newKey;
        user = newUser;
        if (lock != null) {
            lock.key = newKey;
        }
        if (oldKey == null) {
            visit.afterCall(() -> sessions.events.created(session));
        }
    }

    private void logConflict(Reply reply) {
        if (reply.warning() != null) {
            sessions.conflicts.add(reply.warning());
        }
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
            String path = key.secret() == null ? "/v1/sessions/" + key.id() : "/v1/session";
            String query = visit.isRequest() ? "?handled" : "?handled&confirm";
            Reply reply = send(new Call("DELETE " + path + query, key.secret()).logout());
            if (!reply.isGone()) {
                reply.orThrow();
                visit.afterCall(() -> sessions.events.deleted(session, reply.receipt()));
            }
        }
        forget();
    }

    /** Notes that the request has ended the session. */
    private void forget() {
        if (key != null && !ended) {
            visit.credentials.deletedKey = key;
        }
        ended = true;
        forgetLock();
    }

    /**
     * Takes the lock for a locked block, and brings the request's copy of the session up to date. It returns false if
     * the request already has the lock, or has no stored session to lock. docs/reference/clients.md has the steps,
     * under "Locking".
     */
    boolean lock() {
        if (key == null || ended || lock != null) {
            return false;
        }
        if (!session.key.equals(key) || logsOut()) {
            save(200, false);
        }
        if (ended) {
            return false;
        }
        Reply reply = send(ClusterLock.acquisition(key).after(lastWrite)).orThrow();
        keepLock(reply);
        Revision latest = Revision.of(reply);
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
            show(Revision.of(send(key.inspection("&consistency=latest")).orThrow()));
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
        Snapshot snapshot = snapshotWithContent(200).dryRun();
        Reply reply = send(newWrite(user, false).change(Map.of(), Revision.toWire(writes), snapshot));
        logConflict(reply);
        reply.orThrow();
        var kept = new HashSet<>(writes.keySet());
        kept.removeIf(name -> !reply.keeps(Names.accepted(name)));
        Duration ownTimeout = session.getMaxInactiveInterval();
        boolean keepsTimeout = !ownTimeout.equals(timeout);

        show(latest, kept);
        if (keepsTimeout) {
            session.setMaxInactiveInterval(ownTimeout);
        }
    }

    /**
     * Starts renewing a lock that the request has just taken. After five minutes the lock is released. The request's
     * later saves still send the lock's token, so the node refuses them instead of storing them without the lock.
     */
    private void keepLock(Reply reply) {
        String token = (String) reply.json().get("token");
        lock = new ClusterLock(sessions.client, Sessions::log, visit.credentials, session.key, token);
        lock.keepAlive(
                sessions.timers,
                ClusterLock.MAX_TIME,
                () -> Sessions.log(
                        Level.ERROR, "klatch: a request has held " + session + " too long, and lost its lock", null));
    }

    /** Returns the stored session's user, or "". */
    String user() {
        return user;
    }

    /** Returns a stored attribute that is a string, or null. That does not count as a read by the application. */
    String text(String name) {
        return Objects.toString(wire.get(name), null);
    }

    boolean hasLock() {
        return lock != null;
    }

    void unlock() {
        if (lock != null) {
            lock.release();
            lock = null;
        }
    }

    private void forgetLock() {
        if (lock != null) {
            lock.forget();
            lock = null;
        }
    }

    private Reply send(Call call) {
        return sessions.client.send(call.header("Klatch-Proof", visit.credentials.proof));
    }
}
