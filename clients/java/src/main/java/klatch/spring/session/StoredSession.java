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

/** What klatch has of a {@link KlatchSession}, and the calls that change it. They run in {@link Visit#call}. */
final class StoredSession {
    /** The application's name. A user's sessions are listed for the whole tenant. */
    static final String APPLICATION = Attributes.BOOKKEEPING + "application";
    /** An imported session's timeout. Until its first request, its idle timeout is its remaining lifetime. */
    private static final String TIMEOUT = Attributes.BOOKKEEPING + "timeout";
    /** Spring's time of creation, which outlasts an import and a change of user. */
    private static final String CREATED = Attributes.BOOKKEEPING + "created";

    static final List<String> BOOKKEEPING = List.of(APPLICATION, TIMEOUT, CREATED);

    final Visit visit;
    /** The key that klatch knows: null before the first save, and the old one until a change of ID is saved. */
    volatile Key key;

    volatile boolean ended;
    /** Whether the application has met an unreadable attribute, so that the next save replaces the whole session. */
    volatile boolean abandoned;
    /** Whether another request has changed the ID, so that the browser may have newer cookies. */
    volatile boolean replaced;
    /** Whether the last save was that of a {@linkplain Reply#isLostPage lost page}. */
    volatile boolean lostPage;

    /** The version that has this request's last write, or 0. */
    volatile long lastWrite;

    private final KlatchSession session;
    private final Sessions sessions;
    private volatile ClusterLock lock;
    private volatile Duration timeout;
    /** The writes that have lost a conflict. They are sent again only with a further write. */
    private volatile Map<String, Object> dropped = Map.of();

    private volatile String user = "";
    private boolean hasListener;
    // The snapshot, as in docs/reference/clients.md, "Saving".
    private Map<String, Object> wire = Map.of();
    private long version;
    private long saved;

    StoredSession(KlatchSession session, Visit visit) {
        this.session = session;
        this.visit = visit;
        sessions = visit.sessions;
    }

    /** Reads a visitor's session, and reports whether it exists. */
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

    /** Makes a revision the snapshot, and discards the unsaved changes. */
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

    /** Gives an imported session its full timeout. If that fails, the page still works, and the next one tries. */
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

    /** Stores a session of another repository, and returns false if klatch has it already, or has just ended it. */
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

    /** Begins a save: it serializes the attributes to write. Any thread may call it, and it makes no call itself. */
    Map<String, Object> collectWrites() {
        return session.attributes.collectWrites(hasLock());
    }

    /** Is like {@link #collectWrites}, but reports whether the save will make a call. */
    boolean needsSave() {
        return !ended && needsSave(collectWrites());
    }

    /** Is like {@link #collectWrites}, but reports whether the save will remove the session's user. */
    boolean logsOut() {
        return !ended && !user.isEmpty() && userAfter(collectWrites()).isEmpty();
    }

    private boolean needsSave(Map<String, Object> writes) {
        if (lostPage && key == null) { // only a login may replace the cookie of the login that the page has lost to
            return !userAfter(writes).isEmpty();
        }
        return !session.key.equals(key)
                || !session.getMaxInactiveInterval().equals(timeout)
                || !(writes.isEmpty() || writes.equals(dropped));
    }

    /**
     * Saves the changes, if there are any.
     *
     * @param status that of the response, or {@link Visit#NO_STATUS}
     * @param release whether to release the lock too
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

    /** Ends the stored session, and goes on like a request with a dead cookie. The queue has its event. */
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
            wire.forEach(written::putIfAbsent); // klatch starts an empty session, but Spring keeps the attributes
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
        sessions.oidcLogins.renewIfDue(session, user); // for a longer timeout, or another user
    }

    /** Returns the writes that an accepted save has left out, because a page must not undo a locked change. */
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

    /** Returns the snapshot for a new session, or null if that cannot lose a race. */
    private Snapshot creationSnapshot(String newUser, int status) {
        if (!visit.credentials.replacesDeadCookie(newUser)) {
            return null;
        }
        return withStatus(visit.describe(Snapshot.empty()), status);
    }

    private static Snapshot withStatus(Snapshot snapshot, int status) {
        return status == Visit.NO_STATUS ? snapshot : snapshot.withStatus(status);
    }

    /** The node still validates the reads under the policy strict, and across a login or rotation. */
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
        if (!visit.isRequest() && session.key.equals(key)) { // no cookie tells the owner's next request of this write
            return session.touched ? "?confirm" : "?confirm&passive";
        }
        return lock != null && release ? "?release" : "";
    }

    /** Continues from the reply to a write, and reports whether any of it was saved. It throws for a failure. */
    private boolean accept(Reply reply, boolean released) {
        logConflict(reply);
        lostPage = reply.isLostPage();
        if (lostPage) {
            return false;
        }
        if (reply.isRefused() && visit.isCommitted() && session.key.equals(key)) {
            return false; // a conflict cuts no stream
        }
        if (reply.hasEndedSession()) { // klatch has queued it for the listeners, so Events publishes its end
            forget();
            return false;
        }
        if (reply.isGone() && !visit.isRequest()) { // as when a login expires a session whose owner has just logged out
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
            // After a change of user, klatch has ended a session that goes on for the application.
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
            return user; // servers that can read the attribute still find their user in it
        }
    }

    private static String idle(Duration timeout) {
        return timeout.isNegative() ? "never" : timeout.plusNanos(999_999_999).toSeconds() + "s";
    }

    /** Ends the session. If another request was faster, that one publishes the event. */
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

    /** Locks and reloads the session in mid-request. It returns false if the request has the lock, or needs none. */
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
        } else { // a change of user has no dry run
            save(200, false);
            show(Revision.of(send(key.inspection("&consistency=latest")).orThrow()));
        }
        return true;
    }

    /**
     * Validates the writes from before a block, and keeps those that pass for the block's save. If a timestamp were
     * saved ahead of a token refresh, a request that loaded it beside the old token would get a conflict.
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

    /** An overdue request keeps the lock's token, so that klatch refuses its later saves. */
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
