package klatch.tomcat;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.ClusterLock;
import klatch.common.Credentials;
import klatch.common.Key;
import klatch.common.Revision;
import klatch.common.Values;
import klatch.tomcat.View.LockState;
import klatch.tomcat.View.Stage;

/**
 * Makes the calls that load, lock and save one session, for one request or for one task of the manager. It must be
 * closed.
 */
final class StoredSession {
    /** What a save sends of its snapshot. */
    private enum Form {
        VERSION,
        CONTENT,
        /**
         * The snapshot's attributes, altered so that klatch finds a conflict, and the save loses. For example, a page
         * has only displayed an old cart, which serializes differently each time and so looks changed. Its save must
         * not overwrite the newer cart from another server.
         */
        LOSING
    }

    private enum Outcome {
        /** The changes are saved or dropped, or there are none. */
        DONE,
        /** klatch needs the snapshot's content, because another server may have changed the session. */
        OUTDATED,
        /** Another request has the lock. */
        LOCKED
    }

    private static final long MAX_RETRY_NANOS = TimeUnit.SECONDS.toNanos(13);
    private static final long RETRY_PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(50);

    final KlatchSession session;
    final View view;
    /** Whether another request has changed the ID, so that the browser may have newer cookies. */
    volatile boolean replaced;
    /**
     * Whether the last save was that of a page, and has lost to a login, a logout or a lock. The page is still served,
     * but without session cookies.
     */
    volatile boolean lostPage;

    private final KlatchManager manager;
    private final Credentials credentials;
    /**
     * The session's ID and attributes as of the request's last successful load or save, or null. If the request changes
     * the ID and then fails, the session goes back to this {@link State}, and so to its old ID.
     */
    private volatile State confirmed;

    /**
     * The lock that the request has taken, or null. The view's {@link LockState} says whether the request runs under
     * it.
     */
    private volatile ClusterLock lock;
    /**
     * The value of {@link State#lastSaved} when the request loaded the session. If the two differ, this server has
     * saved the session during the request.
     */
    private volatile long savedAtLoad;
    /**
     * The version that was saved during this request before it reloaded the session for a locked block, or 0. The
     * browser's version cookie needs it even if the block saves nothing.
     */
    private volatile long savedBeforeRestart;

    private volatile long lastCall = System.nanoTime();

    /** Opens a view of the session. The exchange is null for the manager, whose calls do not reset the idle timeout. */
    StoredSession(KlatchSession session, Exchange exchange) {
        this.session = session;
        this.manager = session.klatch;
        this.credentials = exchange == null ? new Credentials() : exchange.credentials;
        synchronized (session.lock) {
            view = new View(session, session.views.state, exchange);
            session.views.add(view);
        }
    }

    /**
     * Brings the session up to date, and reports whether it exists.
     *
     * @param after the oldest version that klatch may return, as from the browser's cookie, or 0
     * @param locks whether to take the lock too
     */
    boolean load(long after, boolean locks) {
        State state = view.state;
        long newest = state.newest();
        long cached = state.version;
        long oldest = Math.max(after, newest);
        String etag = cached == 0 ? null : "\"" + cached + "\"";
        Reply reply = locks
                ? requestLock(state.key, oldest)
                : send(newRead(state.key).header("If-None-Match", etag).after(oldest));
        if (reply.isError("session-replaced")) {
            replaced = true;
            // A login has replaced the ID, and klatch does not lock a replaced ID. So the request gets no session. If
            // it read the session without the lock instead, it would see the balance from before the login, and could
            // not save a debit. A visitor could thus spend that balance again and again.
            return false;
        }
        replaced = Revision.of(reply).isReplaced();
        if (reply.isGone()) {
            return false;
        }
        credentials.update(reply.orThrow());
        if (locks) {
            takeLock(reply);
        }
        if (reply.status() != 304 && !refresh(Revision.of(reply), newest)) {
            return false;
        }
        synchronized (session.lock) {
            if (replaced) {
                // This request has arrived with the old ID after a login, so klatch will refuse its changes. Give it
                // its own copy of the attributes. If it shared them, a request from before the login could save those
                // changes for it.
                view.state = state.fork(state.key);
            }
            if (locks) {
                view.holdLock();
            }
            savedAtLoad = view.state.lastSaved;
        }
        confirmed = state;
        return true;
    }

    private Call newRead(Key key) {
        return view.exchange == null ? key.inspection("") : new Call("GET /v1/session", key.secret());
    }

    /**
     * Updates this server's copy of the session from the reply to a read, and reports whether the session exists.
     *
     * @param newestBefore the result of {@link State#newest} when the read began. It shows whether other requests have
     *     read or saved while the read was in flight.
     */
    private boolean refresh(Revision read, long newestBefore) {
        State state = view.state;
        session.saving.lock();
        try {
            if (!state.isNewerThan(read, newestBefore)) {
                session.refresh(state, read);
            } else if (!state.includes(read)) {
                // This server has saved while the read was in flight. The reply lacks that save, but may have another
                // server's change that this server's copy lacks. Only a second read has both.
                Reply reply = send(state.key.inspection("").after(state.newest()));
                replaced = Revision.of(reply).isReplaced();
                if (reply.isGone()) {
                    return false;
                }
                session.refresh(state, Revision.of(reply.orThrow()));
            }
            return true;
        } finally {
            session.saving.unlock();
        }
    }

    /** Hands a session that has been loaded or created to the request. */
    void join() {
        synchronized (session.lock) {
            view.advanceTo(Stage.IN_USE);
            view.adoptBackgroundChanges();
        }
    }

    /**
     * Tries to enter a locked block without first saving the request's earlier changes, and reports whether it has
     * succeeded. It succeeds if there are such changes, and the session has not changed since the request loaded it.
     * After a result of false, the caller must call {@link #saveBeforeBlock} and {@link #restart}.
     *
     * <p>Suppose that a filter sets a timestamp in every request, and the block refreshes a token. A concurrent POST
     * that has read the old token loses its race. klatch still serves that POST if it has changed only attributes that
     * others have changed since it loaded them, and otherwise refuses it with 409. If the timestamp were saved before
     * the block, the POST could load the session between the two saves. Nobody else would then have changed the
     * timestamp since, so the POST would get 409. That is why the timestamp and the token both go in the block's save.
     */
    boolean lockWithChanges() {
        view.encode(false);
        if (view.state.hasNewKey() || !hasChanges() || logsOut()) {
            return false;
        }
        Reply reply = tryLock();
        if (reply.isLocked()) {
            reply.orThrow();
        }
        if (lock == null) {
            return false;
        }
        Revision latest = Revision.of(reply);
        synchronized (session.lock) {
            if (!view.isUpToDate(latest)) {
                return false;
            }
            view.holdLock();
        }
        credentials.update(reply);
        return true;
    }

    /** Saves the changes from before a block, and releases the lock if {@link #lockWithChanges} has taken it. */
    void saveBeforeBlock() {
        synchronized (session.lock) {
            view.advanceTo(Stage.ENTERING_BLOCK);
        }
        if (lock == null) {
            save(false);
        } else {
            saveBlock(true);
        }
    }

    /**
     * Closes this object, and returns a new one for the same request, so that a locked block begins without the earlier
     * reads. The caller then calls {@link #lockAfter} on the result.
     */
    StoredSession restart() {
        StoredSession next;
        synchronized (session.lock) {
            next = new StoredSession(session, view.exchange);
            // Another request has changed the ID, as in a login. This request still has the old ID, and must not see
            // the session under the new ID.
            if (!session.key().equals(view.state.key)) {
                next.view.state = view.state.fork(view.state.key);
            }
            next.savedBeforeRestart = savedVersion();
        }
        close(false);
        return next;
    }

    /** Locks and reloads the session in mid-request. */
    void lockAfter(StoredSession previous) {
        if (!load(savedBeforeRestart, true)) {
            throw new KlatchException(409, "Another request has ended the session, or changed its ID", null);
        }
        synchronized (session.lock) {
            join();
            view.adoptObjects(previous.view);
        }
    }

    /** Asks klatch for the lock. If another request has it, this waits, unless too many are waiting already. */
    private Reply requestLock(Key key, long after) {
        Reply reply = send(ClusterLock.acquisition(key).after(after).withoutWaiting());
        if (!reply.isLocked() || !manager.lockWaiters.tryAdd(view.exchange.connector())) {
            return reply;
        }
        try {
            return send(ClusterLock.acquisition(key).after(after));
        } finally {
            manager.lockWaiters.remove();
        }
    }

    private void takeLock(Reply reply) {
        State state = view.state;
        String token = (String) reply.json().get("token");
        synchronized (session.lock) {
            view.lockTaken();
        }
        lock = new ClusterLock(manager.client, manager::logForClient, credentials, state.storedKey, token);
        lock.keepAlive(manager.timers, manager.maxLockTime, this::loseOverdueLock);
        // The previous holder may be on this server, and still be waiting for the reply to the save that released its
        // lock. Wait until it has handled that reply, or the code below would take it for a request that has lost the
        // lock, and discard its changes.
        session.saving.lock();
        session.saving.unlock();
        synchronized (session.lock) {
            // klatch has granted the lock to this request. So any other request on this server that is still marked as
            // the holder has lost the lock, and its unsaved changes must go.
            otherHolders().forEach(View::discard);
        }
    }

    /**
     * Discards the unsaved changes of a request that has held the lock for too long. The request still sends the lock's
     * token with its later saves, so that klatch refuses them.
     */
    private void loseOverdueLock() {
        discard();
        String message = "klatch: a request has held the lock of %s for %d seconds, and has lost it."
                + " End such requests sooner, or list them in noLockPaths";
        manager.logForClient(Level.ERROR, String.format(message, session, manager.maxLockTime.toSeconds()), null);
    }

    /** Hides the unsaved changes from later requests. */
    void discard() {
        synchronized (session.lock) {
            view.discard();
        }
    }

    private Stream<View> otherHolders() {
        return session.views.others(view).filter(View::holdsLock);
    }

    /**
     * Returns the version for the browser's version cookie, or 0 if nothing was saved during the request. A save by
     * another request on this server counts too, because it can include this request's changes to shared objects.
     */
    long savedVersion() {
        long version = view.state.lastSaved;
        return version == savedAtLoad ? savedBeforeRestart : version;
    }

    /** Saves the changes, if there are any. The last save also releases the lock. */
    void save(boolean last) {
        view.encode(last);
        if (!hasChanges()) {
            return;
        }
        boolean mustWait = isLockedHere() && !logsOut();
        if (mustWait || sendSave(last, true) == Outcome.LOCKED) {
            saveAfterWaiting();
        }
    }

    /** Saves the changes of a locked block, if there are any. That save can also release the lock. */
    void saveBlock(boolean release) {
        view.encode(false);
        sendSave(release, true);
    }

    private boolean isLockedHere() {
        synchronized (session.lock) {
            return lock == null
                    && view.state.storedKey != null
                    && otherHolders().findAny().isPresent();
        }
    }

    private boolean logsOut() {
        synchronized (session.lock) {
            return view.logsOut();
        }
    }

    /**
     * Saves for an unlocked request while another request has the lock. It waits by taking the lock itself, and only
     * then serializes and saves. It does not reload the session, so its save can conflict like any unlocked one.
     *
     * <p>The clients for other frameworks send the save at once, and the node makes it wait. Here, such a save would
     * hold {@link KlatchSession#saving} all that time, so a lock holder on this server could not save and release the
     * lock. Also, the shared objects may change during the wait.
     */
    private void saveAfterWaiting() {
        long deadline = System.nanoTime() + MAX_RETRY_NANOS;
        while (trySaveAfterWaiting(deadline) != Outcome.DONE) {
            // A login has replaced the ID, so this request cannot take the lock. It tries again until its save finds
            // the session unlocked.
            LockSupport.parkNanos(RETRY_PAUSE_NANOS);
        }
        synchronized (session.lock) {
            view.lockReleased();
        }
        releaseLock();
    }

    /**
     * Waits for the lock, and saves. It sends the save even if it could not take the lock, because only klatch's reply
     * to a save says whether the request must fail, or is a page that is served without its changes.
     */
    private Outcome trySaveAfterWaiting(long deadline) {
        Reply reply = tryLock();
        boolean timedOut = reply.isLocked() || System.nanoTime() - deadline > 0;
        view.encode(false);
        return sendSave(true, !timedOut);
    }

    /**
     * Waits for the lock and takes it, without reloading the session. {@link #lock} stays null if the wait times out or
     * is refused, the session has ended, or its ID has been replaced.
     */
    private Reply tryLock() {
        Reply reply = requestLock(view.state.storedKey, 0);
        boolean denied = reply.isLocked() || reply.isGone() || reply.status() == 409;
        if (!denied) {
            takeLock(reply.orThrow());
        }
        return reply;
    }

    /**
     * Sends a save that names only the snapshot's version. If that version is outdated, it sends the save with the
     * snapshot's attributes.
     *
     * @param release whether the save also releases the lock
     * @param mayWait what to do if another request has the lock: true returns LOCKED, so that the caller can wait, and
     *     false treats the save as lost
     */
    private Outcome sendSave(boolean release, boolean mayWait) {
        Outcome outcome = trySave(release, mayWait, Form.VERSION);
        if (outcome != Outcome.OUTDATED) {
            return outcome;
        }
        boolean isPage = List.of("GET", "HEAD").contains(view.exchange.method());
        Set<String> possiblyUnchanged = isPage ? view.possiblyUnchanged() : Set.of();
        return trySave(release, mayWait, isChangedElsewhere(possiblyUnchanged) ? Form.LOSING : Form.CONTENT);
    }

    /** Asks klatch whether another server has changed one of the attributes. */
    private boolean isChangedElsewhere(Set<String> names) {
        if (names.isEmpty()) {
            return false;
        }
        // No save of this server may be in flight, or its changes would look like another server's.
        session.saving.lock();
        try {
            Reply reply = send(new Call("GET /v1/session?passive&consistency=latest", view.state.storedKey.secret()));
            if (reply.status() != 200) {
                // The save that follows meets the same error, and handles it.
                return false;
            }
            synchronized (session.lock) {
                return names.stream().anyMatch(view.state.changesIn(Revision.of(reply))::containsKey);
            }
        } finally {
            session.saving.unlock();
        }
    }

    private boolean hasChanges() {
        if (lostPage && view.state.storedKey == null && view.exchange.isCommitted()) {
            // The call that was to create this session has lost to a login, and the page went out without the session's
            // cookie. No browser could use the session, so do not try again.
            return false;
        }
        synchronized (session.lock) {
            if (view.exchange == null) {
                view.forgetReplaced();
            }
            return view.hasChanges();
        }
    }

    private Outcome trySave(boolean release, boolean mayWait, Form form) {
        Key oldKey = view.state.storedKey;
        List<Attribute> attributes = List.of();
        Change change;
        Reply reply;
        session.saving.lock();
        State state = view.state;
        try {
            Snapshot snapshot;
            synchronized (session.lock) {
                if (!hasChanges()) {
                    return Outcome.DONE;
                }
                attributes = view.beginSave();
                change = new Change(manager, view, attributes);
                boolean mustLose = view.mustLose();
                if (mustLose && !mayLose(change)) {
                    throw new KlatchException(409, "The session has changes of a failed or outdated request", null);
                }
                boolean needsContent = mustLose || !view.history.equalsStoredVersion(state, change);
                if (state.storedKey == null) {
                    snapshot = creationSnapshot(change);
                } else if (form == Form.VERSION && needsContent) {
                    return Outcome.OUTDATED;
                } else {
                    snapshot = snapshot(change, mustLose ? Form.LOSING : form);
                }
            }
            Map<String, Object> written = Revision.toWire(change.values);
            reply = send(newWrite(change, release).change(change.fields, written, snapshot));
            if (reply.isOutdated() && form == Form.VERSION) {
                return Outcome.OUTDATED;
            }
            if (reply.isLocked() && lock == null && oldKey != null && mayWait) {
                return Outcome.LOCKED;
            }
            if (reply.status() == 413) {
                String largest = "; largest in this save, before compression: " + change.describeLargest();
                throw new KlatchException(500, reply.describe() + largest, null);
            }
            logConflict(reply);
            lostPage = reply.isLostPage();
            if (lostPage || reply.isRefused()) {
                lost(reply);
                return Outcome.DONE;
            }
            if (!reply.hasEndedSession()) {
                accepted(reply.orThrow(), attributes, written, release);
            }
        } finally {
            synchronized (session.lock) {
                attributes.forEach(attribute -> attribute.sending = null);
            }
            session.saving.unlock();
        }
        if (reply.hasEndedSession()) {
            ended(state);
            return Outcome.DONE;
        }
        if (change.fields.containsKey("keepSecret") && state.key.equals(credentials.requestedKey)) {
            manager.warnings.sessionFixation();
        }
        if (oldKey != null && !oldKey.equals(state.key) && !change.previousUser.isEmpty() && state.hasListener) {
            // If the user has changed or was revoked, klatch has ended the session with the old ID, and would have a
            // server call sessionDestroyed for it. But for the application, the same HttpSession goes on under the new
            // ID. So take the old ID off klatch's queue of ended sessions.
            manager.listeners.queue.dismiss(oldKey);
        }
        return Outcome.DONE;
    }

    /**
     * Reports whether a save can be {@linkplain Form#LOSING made to lose} on purpose. That is not possible under the
     * lock, for a save that changes the user, or once the session's ID differs from the one in the request's cookie.
     */
    private boolean mayLose(Change change) {
        boolean isLockedSave = view.holdsLock() || view.lockState() == LockState.LOST;
        return !isLockedSave
                && view.state.key.equals(credentials.requestedKey)
                && change.user.equals(change.previousUser);
    }

    private Snapshot snapshot(Change change, Form form) {
        Snapshot snapshot = describe(view.history.snapshot(view.state, change));
        if (view.lockState() == LockState.TAKEN) {
            snapshot.waited();
        }
        if (form == Form.VERSION) {
            return snapshot;
        }
        snapshot.withContent(view.history.content(view.state, change), view.state.toWire(view.readsToValidate()))
                .withStatus(view.stage() == Stage.ENTERING_BLOCK ? 200 : view.exchange.status());
        return form == Form.LOSING && mayLose(change) ? snapshot.yielding() : snapshot;
    }

    /**
     * Returns the snapshot for the call that creates a session, or null if the call needs none. It needs one if a guest
     * has arrived with a cookie that leads to no session. A login in another tab may just have replaced that cookie,
     * and klatch then refuses the creation. From the snapshot's method and status, klatch decides whether the request
     * is still served.
     */
    private Snapshot creationSnapshot(Change change) {
        if (!credentials.replacesDeadCookie(change.user)) {
            return null;
        }
        return describe(Snapshot.empty()).withStatus(view.exchange.status());
    }

    private Snapshot describe(Snapshot snapshot) {
        Exchange exchange = view.exchange;
        return exchange == null
                ? snapshot
                : snapshot.withRequest(manager.framework, exchange.method(), exchange.route());
    }

    private Call newWrite(Change change, boolean release) {
        State state = view.state;
        String query = lock != null && release ? "?release" : "";
        if (view.exchange == null) {
            query = "?passive";
        }

        Call call;
        if (state.storedKey != null) {
            String operation = state.hasNewKey() ? "rotate" : "save";
            call = new Call("POST /v1/session/" + operation + query, state.storedKey.secret()).withoutWaiting();
        } else {
            call = credentials.creation(state.key, change.user, view.exchange != null);
        }
        if (change.endsLogin()) {
            call.logout();
        }
        return call.header("Klatch-Lock", lock == null ? null : lock.token).after(state.newest());
    }

    /**
     * Handles a save that has lost a conflict. It gives up the changes, and throws, so that the request fails. There
     * are two exceptions: klatch may say that the request is a page, which is still served. Or the response may have
     * begun, so that failing the request would only cut the response off.
     */
    private void lost(Reply reply) {
        boolean mayGoOn = view.exchange != null && !view.state.hasNewKey();
        if (mayGoOn) {
            synchronized (session.lock) {
                view.drop();
            }
        }
        boolean streams = mayGoOn && view.stage() != Stage.ENTERING_BLOCK && view.exchange.isCommitted();
        if (!reply.isLostPage() && !streams) {
            reply.orThrow();
        }
    }

    /**
     * Ends the session in this JVM, as {@code invalidate()} does. The request's save was a logout that klatch could not
     * apply at once, so klatch has deleted the whole session instead.
     */
    private void ended(State state) {
        credentials.deletedKey = state.storedKey;
        forgetLock();
        session.endGone(state, true);
    }

    /** Reports whether the request has ended this session itself. */
    boolean isEndedByRequest() {
        return credentials.deletedKey != null && credentials.deletedKey.equals(view.state.storedKey);
    }

    private void logConflict(Reply reply) {
        if (reply.warning() != null) {
            String warning;
            synchronized (session.lock) {
                warning = view.state.translate(reply.warning());
            }
            manager.conflicts.add(warning);
        } else if (reply.isLostPage() && reply.isLocked()) {
            // The request has waited in a separate lock call, and not in the save, so the save's reply has no warning
            // about the timeout.
            manager.conflicts.add("a page has waited too long for its session's lock, and its changes were dropped");
        }
    }

    private void accepted(Reply reply, List<Attribute> attributes, Map<String, Object> written, boolean released) {
        Revision result = Revision.of(reply);
        credentials.update(reply);
        replaced = result.isReplaced();
        confirmed = view.state;
        synchronized (session.lock) {
            if (reply.isDropped()) {
                view.drop();
                // klatch has still saved the independent attributes, such as a flash message. The version cookie must
                // cover those, or the next page might not see them.
                view.state.lastSaved = result.number("version");
            } else {
                view.saved(attributes);
                view.state.saved(result, attributes, written);
                session.views.runningIn(view.state).forEach(other -> other.history.afterSharedSave(result));
                view.history.afterOwnSave(reply.savedVersion(), written);
            }
            if (released) {
                view.lockReleased();
            }
        }
        if (released) {
            forgetLock();
        } else if (lock != null) {
            lock.key = view.state.key;
        }
    }

    /**
     * Saves what background threads have changed, unless another server has changed the same attribute. It does nothing
     * while a running request may save the changes.
     *
     * @param allObjects whether also to serialize every object in memory, to find changes made in place
     */
    void flush(boolean allObjects) {
        synchronized (session.lock) {
            if (session.views.others(view).anyMatch(other -> allObjects || !other.isStreaming())) {
                return;
            }
            view.adoptBackgroundChanges();
            view.state
                    .select(attribute -> allObjects && !Values.isPlain(attribute.value))
                    .forEach(view::use);
        }
        try {
            view.encode(true);
            if (!hasChanges()) {
                return;
            }
            boolean exists = view.state.storedKey == null || (load(0, false) && !replaced);
            if (exists && trySave(true, true, Form.VERSION) != Outcome.DONE) {
                synchronized (session.lock) {
                    view.postpone();
                }
            }
        } catch (KlatchException e) {
            synchronized (session.lock) {
                if (e.getStatus() == 503) {
                    view.postpone();
                } else {
                    view.discard();
                }
            }
            throw e;
        }
    }

    /**
     * Restarts the idle timeout if the request's last call to klatch was over a tenth of that timeout ago. Tomcat
     * counts idle time from the end of a request, but klatch counts it from the last call, so a slow request's session
     * would expire early.
     */
    void touchIfSlow() {
        long timeout = TimeUnit.SECONDS.toNanos(session.getMaxInactiveInterval());
        if (timeout > 0 && System.nanoTime() - lastCall > timeout / 10) {
            try {
                send(new Call("GET /v1/session", view.state.key.secret()));
            } catch (KlatchException e) {
                manager.report(e);
            }
        }
    }

    private Reply send(Call call) {
        lastCall = System.nanoTime();
        return manager.client.send(call.header("Klatch-Proof", credentials.proof));
    }

    boolean hasLock() {
        return lock != null;
    }

    /** Reports whether the request is known to have lost the lock that it took. */
    boolean hasLostLock() {
        return lock != null && !view.holdsLock();
    }

    /** Releases the lock after a save. The request goes on like one that never had it. */
    void unlock() {
        synchronized (session.lock) {
            view.forgetAssignments();
            view.lockReleased();
        }
        releaseLock();
    }

    private void forgetLock() {
        if (lock != null) {
            lock.forget();
            lock = null;
        }
    }

    private void releaseLock() {
        ClusterLock held = lock;
        if (held != null) {
            lock = null;
            held.release();
        }
    }

    /**
     * Closes the view, and releases the lock. If the request has failed, its unsaved changes are discarded, including a
     * change of ID.
     */
    void close(boolean failed) {
        synchronized (session.lock) {
            if (failed) {
                view.discard();
            }
            if (failed && confirmed != null && view.state.hasNewKey()) {
                session.replaceState(view.state, confirmed);
            }
            session.views.remove(view, failed);
            if (session.getCreationTimeInternal() == 0) { // it was never loaded, so there is nothing to cache
                session.evictIfUnused();
            }
        }
        releaseLock();
        session.unbindDropped();
    }
}
