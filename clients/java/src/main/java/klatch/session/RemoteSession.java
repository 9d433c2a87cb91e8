package klatch.session;

import java.util.function.Predicate;
import java.util.stream.Stream;
import klatch.client.CacheHook;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.Revision;

/**
 * Talks to the nodes about one session, for one request: it loads, locks, saves and ends the session, and judges the
 * replies. docs/contributing/clients.md has the protocol, under "Saving", "Turns" and "Locking". The attributes and the
 * framework's rules stay with the adapter. The methods block, and throw KlatchException if the request must fail.
 */
public final class RemoteSession {
    /** How a save has ended, if it does not fail its request. */
    public enum Outcome {
        /** The changes are saved, at least in part, or there are none. */
        SAVED,
        /** The changes have lost a race, and the request goes on without them. */
        LOST,
        /** Another request may have saved first. Only {@link #trySave} returns this. */
        OUTDATED,
        /** Another request has the lock, and the adapter {@linkplain Changes#willWait will wait} for it. */
        LOCKED,
        /** The save was a logout that the node could not store, so the node has deleted the session instead. */
        ENDED,
        /**
         * Someone else's session has ended before the save, which must not fail the caller. For example, Ann's login
         * marks her older session as expired. If she has just logged out of that one, her login must still succeed.
         */
        GONE
    }

    private static final String LATEST = "&consistency=latest";

    /**
     * Whether another request, such as a login, has changed the session's ID. The browser may have the cookies for the
     * new ID by now, which this request's response must not overwrite.
     */
    public volatile boolean replaced;
    /**
     * Whether the last save has {@linkplain Reply#isLostPage lost a race} with a login, a logout or a lock. The
     * response is still served, but must set no cookie, because the browser may have a login's cookie by now.
     */
    public volatile boolean lostPage;
    /** The System.nanoTime of the latest call. */
    public volatile long lastCall = System.nanoTime();

    private final Engine engine;
    private final WebRequest request;
    private final Credentials credentials;
    private volatile ClusterLock lock;

    public RemoteSession(Engine engine, WebRequest request) {
        this.engine = engine;
        this.request = request;
        credentials = request.credentials;
    }

    /**
     * Reads the session, and reports whether it exists. It does not exist under an ID that a login has replaced. An
     * action first waits for its turn, also before the lock, so that an unlocked action does not lose to it.
     *
     * @param after the oldest version that the node may return, such as that of the browser's last write, or 0
     * @param cached the version that the adapter already has, or 0
     * @param onOverdue null, or else the session is locked too, as by {@link #tryLock}
     * @param show gets the session unless it has the cached version, and reports whether it still exists
     */
    public boolean load(Key key, long after, long cached, Runnable onOverdue, Predicate<Revision> show) {
        boolean isFirst = !request.turn.isFor(key);
        // A stream that loads its session after its headers would keep the turn until it ends.
        boolean takesTurn = request.turn.begin(engine, key) && !request.isCommitted();
        if (takesTurn && isFirst && onOverdue != null) {
            read(key, after, cached, true);
        }
        Reply reply = onOverdue == null ? read(key, after, cached, takesTurn) : requestLock(key, after);
        if (isMissing(reply)) {
            return false;
        }
        reply.orThrow();
        if (onOverdue != null) {
            lock = new ClusterLock(engine, credentials, key, reply, onOverdue);
        }
        if (reply.status() != 304 && !show.test(Revision.of(reply))) {
            return false;
        }
        credentials.update(reply);
        return true;
    }

    private Reply read(Key key, long after, long cached, boolean takesTurn) {
        Call call = request.isRequest() ? callTo(key, "GET", "") : inspection(key, "");
        call.header("If-None-Match", cached == 0 ? null : "\"" + cached + "\"").after(after);
        return takesTurn
                ? readInTurn(call, request.turn.isActionOn(key))
                : request.sendWithCheck(call, false, this::send);
    }

    private Reply readInTurn(Call call, boolean isAction) {
        Turn turn = request.turn;
        Reply first = request.sendWithCheck(turn.name(call), isAction, this::send);
        if (!isAction && first.turn() != null && request.attribute(CacheHook.ATTRIBUTE) instanceof Runnable granted) {
            granted.run(); // few GETs get a turn
        }
        turn.update(first);
        if (isMissing(first)) {
            turn.giveBack();
            return first;
        }
        return Turn.isBusy(first) ? turn.await(call, first) : first;
    }

    private boolean isMissing(Reply reply) {
        replaced = reply.isError("session-replaced") || Revision.of(reply).isReplaced();
        return replaced || reply.isGone();
    }

    /** Reads a loaded session again, at least in the version "after". Returns null if it has ended or been replaced. */
    public Revision reload(Key key, long after) {
        Reply reply = send(inspection(key, "").after(after));
        return isMissing(reply) ? null : Revision.of(reply.orThrow());
    }

    /** Returns the session's latest version, or null if it has ended. That is no activity of its visitor. */
    public Revision inspect(Key key) {
        Reply reply = send(inspection(key, LATEST));
        return reply.isGone() ? null : Revision.of(reply.orThrow());
    }

    /** Returns the latest version of a session that must still exist. */
    public Revision loadLatest(Key key) {
        return Revision.of(send(inspection(key, LATEST)).orThrow());
    }

    /**
     * Returns a read that leaves the idle timeout running. It names the session by its hash, because the node takes any
     * read with the secret for a visit. A guest who has come only once would then count as having returned, and the
     * node could no longer expire that session early to free space.
     */
    private static Call inspection(Key key, String moreParameters) {
        return callTo(Key.ofHash(key.id()), "GET", "?passive" + moreParameters)
                .affinity(key.secret() == null ? key.id() : key.secret());
    }

    /** Returns what the cookie leads to, or null if the node refuses it. The idle timeout goes on running. */
    public Revision peek(Key key, boolean latest) {
        Reply reply = send(callTo(key, "GET", latest ? "?passive" + LATEST : "?passive"));
        return reply.status() == 200 ? Revision.of(reply) : null;
    }

    /** Restarts the idle timeout, if the session still exists. */
    public void touch(Key key) {
        Reply reply = send(callTo(request.isRequest() ? key : Key.ofHash(key.id()), "GET", ""));
        if (!reply.isGone() && !reply.isError("session-replaced")) {
            reply.orThrow();
        }
    }

    /**
     * Waits for the lock, and returns the reply, which has the session. The reply is an error in these cases: the wait
     * times out, too many requests are waiting already, the session has ended, or a login has replaced its ID.
     *
     * @param onOverdue runs if the request has held the lock for too long, and loses it. Its later saves still send the
     *     lock's token, so the node refuses them instead of storing them without the lock.
     */
    public Reply tryLock(Key key, long after, Runnable onOverdue) {
        Reply reply = requestLock(key, after);
        boolean denied = reply.isLocked() || reply.isGone() || reply.status() == 409;
        if (!denied) {
            lock = new ClusterLock(engine, credentials, key, reply.orThrow(), onOverdue);
        }
        return reply;
    }

    private Reply requestLock(Key key, long after) {
        Call call = ClusterLock.acquisition(key).after(after);
        if (!request.limitsWaiting()) {
            return sendForLock(call);
        }
        Reply reply = sendForLock(call.withoutWaiting());
        return reply.isLocked()
                ? request.await(() -> sendForLock(ClusterLock.acquisition(key).after(after)), reply)
                : reply;
    }

    private Reply sendForLock(Call call) {
        return request.sendWithCheck(call, true, this::send);
    }

    /** Reports whether the request has taken the lock, and not released it. It may have lost the lock since. */
    public boolean hasLock() {
        return lock != null;
    }

    public void unlock() {
        ClusterLock held = lock;
        if (held != null) {
            lock = null;
            held.release();
        }
    }

    /** Stops renewing a lock that has ended, or that needs no release. */
    public void forgetLock() {
        ClusterLock held = lock;
        if (held != null) {
            lock = null;
            held.forget();
        }
    }

    /**
     * Saves a request's changes. The first call names only the snapshot's version. If the session may have changed
     * since, a second one has the snapshot's attributes, from which the node decides whether there is a conflict.
     */
    public Outcome save(Changes changes) {
        Outcome outcome = trySave(changes, false);
        return outcome == Outcome.OUTDATED ? trySave(changes, true) : outcome;
    }

    /** Makes one of the two calls of {@link #save}. */
    public Outcome trySave(Changes changes, boolean withContent) {
        Write write = changes.guard(withContent, () -> attempt(changes, withContent));
        if (write == null) {
            return Outcome.SAVED;
        }
        if (write.outcome == Outcome.SAVED) {
            afterSave(write);
        }
        return write.outcome;
    }

    private Write attempt(Changes changes, boolean withContent) {
        Write write = changes.prepare(withContent);
        if (write != null) {
            boolean outdated = write.needsContent && !withContent;
            write.outcome =
                    outdated ? Outcome.OUTDATED : judge(changes, write, sendChanges(changes, write), withContent);
        }
        return write;
    }

    private Reply sendChanges(Changes changes, Write write) {
        Turn author = Stream.concat(Stream.of(request), write.carried.stream())
                .map(candidate -> candidate.turn)
                .filter(turn -> turn.isActionOn(write.storedKey))
                .findFirst()
                .orElse(null);
        if (write.storedKey != null && write.snapshot != null) {
            var stamps = new Stamps();
            changes.findStamps(stamps);
            write.snapshot.withStamps(stamps.names);
        }
        Call call = callFor(write);
        if (author == null || request.turn.isActionOn(write.storedKey)) {
            return sendWrite(call, write.storedKey);
        }
        // Another request's ticket stays with that request, which may have more to change.
        return send(author.name(call));
    }

    /** Sends a save or a deletion. If the request is an action of that session, the call may end its turn. */
    private Reply sendWrite(Call call, Key key) {
        Turn turn = request.turn;
        if (!turn.isFor(key)) {
            return send(call);
        }
        Reply reply = send(turn.addTo(call));
        turn.update(reply);
        return reply;
    }

    private Outcome judge(Changes changes, Write write, Reply reply, boolean withContent) {
        if (reply.isOutdated() && !withContent) {
            return Outcome.OUTDATED;
        }
        if (reply.isLocked() && lock == null && write.storedKey != null && changes.willWait()) {
            return Outcome.LOCKED;
        }
        if (reply.status() == 413) {
            throw new KlatchException(500, changes.explain(reply, reply.describe()), null);
        }
        logConflict(changes, reply);
        lostPage = reply.isLostPage();
        if (lostPage || reply.isRefused()) {
            // Once the response has begun, failing the request would only cut the response off.
            boolean streams = changes.lose() && request.isCommitted();
            if (!lostPage && !streams) {
                reply.orThrow();
            }
            return Outcome.LOST;
        }
        if (reply.hasEndedSession()) {
            credentials.deletedKey = write.storedKey;
            forgetLock();
            return Outcome.ENDED;
        }
        return reply.isGone() && !request.isRequest() ? Outcome.GONE : accept(changes, write, reply.orThrow());
    }

    private void logConflict(Changes changes, Reply reply) {
        if (reply.warning() != null) {
            engine.conflicts.add(changes.explain(reply, reply.warning()));
        } else if (reply.isLostPage() && reply.isLocked()) {
            // The node warns only if the save itself has waited for the lock, and not after a separate lock call.
            engine.conflicts.add("a page has waited too long for its session's lock, and its changes were dropped");
        }
    }

    private Outcome accept(Changes changes, Write write, Reply reply) {
        Revision result = Revision.of(reply);
        credentials.update(reply);
        replaced = result.isReplaced();
        write.hasListener = result.text("listener") != null;
        changes.accept(write, reply);
        ClusterLock held = lock;
        if (write.releases) {
            forgetLock();
        } else if (held != null && !reply.isDroppedWhole()) {
            held.key = write.key;
        }
        return reply.isDroppedWhole() ? Outcome.LOST : Outcome.SAVED;
    }

    private void afterSave(Write write) {
        if (write.keepsSecret() && write.key.equals(credentials.requestedKey)) {
            engine.warnings.sessionFixation();
        }
        if (write.storedKey != null && write.hasNewKey() && !write.previousUser.isEmpty() && write.hasListener) {
            // The node counts the old ID as an ended session if the save has also changed the user, or if the user's
            // sessions had been revoked. It then queues the old ID for the application's listeners. But the application
            // has only changed the ID, and expects no such event, so take the old ID off that queue.
            engine.queue.dismiss(write.storedKey);
        }
    }

    /**
     * Has the node check a write for conflicts, under the lock, without storing it. The reply says which attributes it
     * would {@linkplain Reply#keeps keep}.
     */
    public Reply dryRun(Write write, Stamps stamps) {
        write.snapshot.withStamps(stamps.names).dryRun();
        Reply reply = sendWrite(callFor(write), write.storedKey);
        if (reply.warning() != null) {
            engine.conflicts.add(reply.warning());
        }
        return reply.orThrow();
    }

    /**
     * Sends a write that has no request's changes, such as an import. It returns false if the session has ended, or if
     * the ID of a new session is taken.
     */
    public boolean store(Write write) {
        Reply reply = send(write);
        if (write.storedKey == null ? reply.isError("session-exists") : reply.isGone()) {
            return false;
        }
        reply.orThrow();
        return true;
    }

    /** Sends a write that the session's next request can repeat. It waits for no lock, and fails no request. */
    public void offer(Write write) {
        write.waits = false;
        try {
            send(write);
        } catch (KlatchException e) {
            engine.report(e);
        }
    }

    /**
     * Deletes the session. The reply is a success, or says that the session {@linkplain Reply#isGone had ended}.
     *
     * @param handled whether the caller runs the application's listeners, and then acknowledges the reply's receipt
     * @param confirms see {@link Write#confirms}
     */
    public Reply delete(Key key, boolean handled, boolean confirms) {
        String query = handled ? "?handled" : "";
        if (confirms) {
            query += handled ? "&confirm" : "?confirm";
        }
        Reply reply = sendWrite(callTo(key, "DELETE", query).logout(), key);
        credentials.deletedKey = key;
        if (!reply.isGone()) {
            reply.orThrow();
        }
        forgetLock();
        return reply;
    }

    /** Returns a call that names a session by its secret, or by its hash if the secret is unknown. */
    static Call callTo(Key key, String method, String suffix) {
        return key.secret() == null
                ? new Call(method + " /v1/sessions/" + key.id() + suffix, null).affinity(key.id())
                : new Call(method + " /v1/session" + suffix, key.secret());
    }

    private Reply send(Write write) {
        return send(callFor(write));
    }

    private Call callFor(Write write) {
        ClusterLock held = lock;
        return write.toCall(request, held == null ? null : held.token);
    }

    private Reply send(Call call) {
        lastCall = System.nanoTime();
        return engine.send(call.header("Klatch-Proof", credentials.proof));
    }
}
