package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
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
 * method that calls the cluster must run inside {@link Visit#call}, so that two threads of one request never do so at
 * once.
 */
final class StoredSession {
    /**
     * The attribute with the application's name. A node lists a user's sessions for the whole tenant, which may have
     * several applications. This attribute shows to which of them a listed session belongs.
     */
    static final String APPLICATION = Attributes.BOOKKEEPING + "application";
    /**
     * The attribute with an imported session's full timeout. If a session had 5 of its 30 minutes left, the import
     * stores it with an idle timeout of 5. Its first request restores the 30, and removes this attribute.
     */
    private static final String TIMEOUT = Attributes.BOOKKEEPING + "timeout";
    /**
     * The attribute with the creation time that the application sees. The node's own creation time would change at an
     * import, or when the session gets another user.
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
     * Whether another request, such as a login, has changed the session's ID. The browser may have that request's
     * cookies by now, so this request must not overwrite them.
     */
    volatile boolean replaced;
    /**
     * Whether the request is a page whose last save has {@linkplain Reply#isLostPage lost} to a login, a logout or a
     * lock. The page is still served, but sets no cookie.
     */
    volatile boolean lostPage;

    /** The session's version after this request's last save, or 0 if it has saved nothing. */
    volatile long lastWrite;

    private final KlatchSession session;
    private final Sessions sessions;
    private volatile ClusterLock lock;
    private volatile Duration timeout;
    /**
     * The request's writes that the node has not saved, because they have lost a conflict. Spring saves several times
     * in one request, and the same writes would only lose again. So they are sent again only if the request has changed
     * something else since.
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
        if (reply.isGone() || reply.isError("session-replaced")) {
            return false;
        }
        visit.credentials.update(reply.orThrow());
        if (exclusive) {
            keepLock(reply);
        }
        show(revision);
        if (wire.containsKey(TIMEOUT) && !replaced) {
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
     * Gives an imported session its full {@link #TIMEOUT}. If that call fails, this request is still served, and the
     * next request tries again.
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
     * Stores an imported session with its remaining lifetime. It returns false if the cluster already has that session,
     * or has just ended that session, as when the import runs twice.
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

    /** Collects the writes, and reports whether there is anything to save. */
    boolean needsSave() {
        return !ended && needsSave(collectWrites());
    }

    /** Collects the writes, and reports whether they remove the session's user, which makes the save a logout. */
    boolean logsOut() {
        return !ended && !user.isEmpty() && userAfter(collectWrites()).isEmpty();
    }

    private boolean needsSave(Map<String, Object> writes) {
        if (lostPage && key == null) {
            // A page has tried to start a session while the visitor was logging in on another tab, and has lost. A
            // second try could overwrite the cookie of that login. So save again only if this request itself logs a
            // user in.
            return !userAfter(writes).isEmpty();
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
     * Deletes a session with an unreadable attribute. The request then continues as if its cookie had named no session.
     * {@link Events} publishes the deletion later, when it polls the cluster for ended sessions.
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
     * Restarts the idle timeout without a write. Code outside a request, such as a WebSocket's handler, asks for that
     * with setLastAccessedTime.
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
            // When a user is logged out or replaced, the node starts an empty session. Spring's applications expect to
            // keep the other attributes, so write them all again.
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
        // The save may have raised the timeout or changed the user, so the aliases of an OpenID Connect login may have
        // to be extended, or given to the new user.
        sessions.oidcLogins.renewIfDue(session, user);
    }

    /**
     * Returns the writes that the node has left out of a save. If a page writes "cart" and "theme" after a locked
     * checkout has changed "cart", the node saves only "theme".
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
        Map<String, Object> fields = Identity.fields(key, newKey, user, newUser);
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
     * Returns the snapshot to send with the creation of a session, or null if none is needed.
     * {@link Credentials#replacesDeadCookie} says when a creation can lose a race.
     */
    private Snapshot creationSnapshot(String newUser, int status) {
        if (!visit.credentials.replacesDeadCookie(newUser)) {
            return null;
        }
        return withStatus(visit.describe(Snapshot.empty()), status);
    }

    private static Snapshot withStatus(Snapshot snapshot, int status) {
        return status == Visit.NO_STATUS ? snapshot : snapshot.withStatus(status);
    }

    /**
     * Returns the snapshot with its attributes and the names that the request has read. The node asks for those if
     * another request has saved first. It normally merges Spring Session's saves by attribute, but uses the reads under
     * session.conflict=strict, and across a login or rotation.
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
            // An administrator or a job is changing someone else's session, whose browser gets no version cookie.
            // "confirm" waits until all nodes know of the write, so that the browser's next request sees it.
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
            // A logout could not be saved, so the node has ended the session. The class Events publishes the deletion
            // later, when it polls the cluster.
            forget();
            return false;
        }
        if (reply.isGone() && !visit.isRequest()) {
            // The session has ended, but it is not the calling request's own. For example, Ann logs in, and
            // maximumSessions marks her other session as expired just after she has logged out of that one. The failed
            // save must not fail her login.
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
            // If the user has changed along with the ID, the node has ended the old session, and queued it for the
            // application's listeners. For the application, the session goes on. So take the old session off that queue
            // before a listener is told that it has ended.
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
            // This server cannot deserialize the attribute, but a newer one may. So keep the session's user.
            return user;
        }
    }

    private static String idle(Duration timeout) {
        return timeout.isNegative() ? "never" : timeout.plusNanos(999_999_999).toSeconds() + "s";
    }

    /**
     * Ends the session, and publishes the event. If another request has ended the session first, this request publishes
     * nothing.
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
     * Takes the lock for a locked block, and shows the application the latest session. It returns false if the request
     * already has the lock, or has no stored session to lock. docs/reference/clients.md has the steps, under "Locking".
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
            // The node cannot validate a change of user without saving it. So save now, and read the result.
            save(200, false);
            show(Revision.of(send(key.inspection("&consistency=latest")).orThrow()));
        }
        return true;
    }

    /**
     * Reloads the session for a locked block, but keeps the request's earlier writes that the node would accept. They
     * are saved together with the block's writes.
     *
     * <p>Suppose that a request sets a timestamp, and then refreshes a token in a block. If the timestamp were saved
     * ahead of the block, a POST could load the new timestamp with the old token, and set its own timestamp. That POST
     * would get 409 once the block has saved the new token.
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
