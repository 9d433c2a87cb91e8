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
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.Values;
import klatch.tomcat.View.LockState;
import klatch.tomcat.View.Stage;

/**
 * Makes the calls to klatch that load, lock and save one session, on behalf of one request or one task of the manager.
 * Whoever creates a StoredSession must {@link #close} it.
 */
final class StoredSession {
    /** How a save describes its snapshot to klatch: by the version number alone, or with the attributes too. */
    private enum Form {
        VERSION,
        CONTENT,
        /**
         * Like CONTENT, but with a made-up conflict in the snapshot, so that klatch does not store the save's changes.
         * For example, a page has only displayed the cart, but the cart serializes differently each time, and so looks
         * changed. An ordinary save would overwrite a newer cart from another server.
         */
        LOSING
    }

    private enum Outcome {
        /** The changes are saved or dropped, or there are none. */
        DONE,
        /**
         * The save must be repeated with the snapshot's attributes, because another server may have changed the
         * session.
         */
        OUTDATED,
        /** Another request has the lock. */
        LOCKED
    }

    private static final long MAX_RETRY_NANOS = TimeUnit.SECONDS.toNanos(13);
    private static final long RETRY_PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(50);

    final KlatchSession session;
    final View view;
    /**
     * Whether klatch has reported that another request has changed the session's ID, as in a login. The browser may
     * have newer cookies by now, which this request's response must not overwrite.
     */
    volatile boolean replaced;
    /**
     * Whether klatch has {@linkplain Reply#isLostPage dropped} the latest save. The response is still sent, but without
     * session cookies.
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
     * The session's cluster-wide lock if the request has taken it, or else null. The request may have lost the lock
     * since, or have taken it only for one save; the view's {@link LockState} tells these cases apart.
     */
    private volatile ClusterLock lock;
    /**
     * The value of {@link State#lastSaved} when the request loaded the session. If the two differ, this server has
     * saved the session during the request.
     */
    private volatile long savedAtLoad;
    /**
     * The result of {@link #savedVersion} in this request's previous StoredSession, or 0. A request gets a new
     * StoredSession when a locked block reloads the session. The version cookie must still get the version of a save
     * from before that block.
     */
    private volatile long savedBeforeRestart;

    private volatile long lastCall = System.nanoTime();

    /**
     * Opens a {@link View} of the session for a request. The exchange is null if the manager itself reads or saves the
     * session, outside any request. In that case, the calls to klatch do not reset the session's idle timeout.
     */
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
     * Brings this server's copy of the session up to date from klatch, and reports whether the session exists. It does
     * not exist under an ID that a login has replaced, even if this server still has its old attributes.
     *
     * @param after the oldest version that klatch may return, such as the one in the browser's version cookie, or 0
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
        replaced = reply.isError("session-replaced") || Revision.of(reply).isReplaced();
        if (replaced || reply.isGone()) {
            return false;
        }
        reply.orThrow();
        if (locks) {
            takeLock(reply);
        }
        if (reply.status() != 304 && !refresh(Revision.of(reply), newest)) {
            return false;
        }
        credentials.update(reply);
        synchronized (session.lock) {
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
     * @param newestBefore the result of {@link State#newest} when the read began. If that result has grown since, other
     *     requests on this server have read or saved a newer version while the read was in flight.
     */
    private boolean refresh(Revision read, long newestBefore) {
        State state = view.state;
        session.saving.lock();
        try {
            if (!state.isNewerThan(read, newestBefore)) {
                session.refresh(state, read);
            } else if (!state.includes(read)) {
                // Another request on this server has saved while the read was in flight. The reply lacks that save, and
                // this server's copy may lack another server's change that the reply has. So read again, to get both.
                Reply reply = send(state.key.inspection("").after(state.newest()));
                replaced = Revision.of(reply).isReplaced();
                if (replaced || reply.isGone()) {
                    return false;
                }
                session.refresh(state, Revision.of(reply.orThrow()));
            }
            return true;
        } finally {
            session.saving.unlock();
        }
    }

    /**
     * Marks the loaded or newly created session as in use by the request. From now on, the request is also responsible
     * for saving the changes that background threads have left unsaved.
     */
    void join() {
        synchronized (session.lock) {
            view.advanceTo(Stage.IN_USE);
            view.adoptBackgroundChanges();
        }
    }

    /**
     * Tries to enter a locked block while the request's earlier changes stay unsaved, so that they are saved together
     * with the block's changes. Returns true if there are such changes, and the stored session has not changed since
     * the request loaded it. After a result of false, the caller must call {@link #saveBeforeBlock} and
     * {@link #restart}.
     *
     * <p>Saving the earlier changes separately could make another request fail. Suppose that a filter sets a timestamp
     * in every request:
     *
     * <ol>
     *   <li>This request saves its timestamp, and enters the block.
     *   <li>A POST loads the session, reads an access token, and sets its own timestamp.
     *   <li>The block refreshes the token, and saves.
     *   <li>The POST saves, and loses because the token has changed.
     * </ol>
     *
     * <p>The POST now gets 409. klatch would serve it, and just drop its changes, only if the timestamp too had changed
     * since step 2. That is the case if this request saves its timestamp in step 3 instead of step 1.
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

    /**
     * Saves the changes that the request has made before a locked block. If {@link #lockWithChanges} has taken the
     * lock, the save also releases it.
     */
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
     * Closes this object, and returns a new one for the same request, on which the caller must call {@link #lockAfter}.
     * The new object has no record of what the request has read so far. A locked block needs that: it reloads the
     * session, so the earlier reads must not cause a conflict in its save.
     */
    StoredSession restart() {
        StoredSession next;
        synchronized (session.lock) {
            next = new StoredSession(session, view.exchange);
            // If another request has changed the session's ID, as in a login, this request stays with the old ID. It
            // must not see the session under the new ID.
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

    /**
     * Asks klatch for the lock, and returns the reply. If another request holds the lock, this method waits for it. But
     * if {@link LockWaiters} allows no more waiting requests, the method returns klatch's 423 at once.
     */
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
        // The request that held the lock before may be on this server, and still be waiting for the reply to the save
        // that released the lock. That request holds session.saving until it has handled the reply, so wait for
        // session.saving. Without this wait, the code below would conclude that the request has lost the lock, and
        // discard its changes.
        session.saving.lock();
        session.saving.unlock();
        synchronized (session.lock) {
            // klatch has granted the lock to this request. So any other request on this server that is still marked as
            // the holder has lost the lock, and its unsaved changes must go.
            otherHolders().forEach(View::discard);
        }
    }

    /**
     * Discards the unsaved changes of a request that has held the lock for too long. The request keeps the lock's token
     * on purpose. Its later saves send that token, and klatch refuses them because the token is no longer valid.
     */
    private void loseOverdueLock() {
        discard();
        String message = "klatch: a request has held the lock of %s for %d seconds, and has lost it."
                + " End such requests sooner, or list them in noLockPaths";
        manager.logForClient(Level.ERROR, String.format(message, session, manager.maxLockTime.toSeconds()), null);
    }

    /** Discards the request's unsaved changes, so that later requests get the stored values. */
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

    /**
     * Saves the request's changes, if there are any. If {@code last} is true, this is the request's last save, which
     * also releases the lock.
     */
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

    /**
     * Saves the changes of a locked block, if there are any. If {@code release} is true, the same call to klatch
     * releases the lock.
     */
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
     * Saves the changes of a request that runs without the lock, after finding that another request holds the lock. The
     * method waits its turn by taking the lock, and only then serializes and saves. It does not reload the session, so
     * the save can conflict like any unlocked one.
     *
     * <p>The clients for other frameworks send the save at once, and the node holds the call until the lock is free.
     * Here, such a call would hold {@link KlatchSession#saving} all that time. If the request with the lock ran on this
     * server, it could then neither save nor release the lock. Also, other requests may change the shared objects
     * during the wait.
     */
    private void saveAfterWaiting() {
        long deadline = System.nanoTime() + MAX_RETRY_NANOS;
        while (trySaveAfterWaiting(deadline) != Outcome.DONE) {
            // The lock call has failed without waiting, and the save has found the session still locked. That happens
            // if a login has replaced this request's session ID, because klatch does not lock a replaced ID. So poll
            // until the session is unlocked, or the deadline passes.
            LockSupport.parkNanos(RETRY_PAUSE_NANOS);
        }
        synchronized (session.lock) {
            view.lockReleased();
        }
        releaseLock();
    }

    /**
     * Waits for the lock, and saves. The save is sent even if the lock could not be taken. Only klatch's reply to a
     * save says whether the request must fail, or may send its response with its changes dropped.
     */
    private Outcome trySaveAfterWaiting(long deadline) {
        Reply reply = tryLock();
        boolean timedOut = reply.isLocked() || System.nanoTime() - deadline > 0;
        view.encode(false);
        return sendSave(true, !timedOut);
    }

    /**
     * Waits for the lock and takes it, without reloading the session. {@link #lock} stays null in these cases: the wait
     * times out, too many requests are waiting already, the session has ended, or a login has replaced the session's
     * ID.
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
     * Sends a save that names only the snapshot's version. If the stored session may have changed since that version,
     * the method sends the save again with the snapshot's attributes, from which klatch decides whether there is a
     * conflict.
     *
     * @param release whether the save also releases the lock
     * @param mayWait what to do if another request has the lock. If true, the result is LOCKED, so that the caller can
     *     wait. If false, the save counts as having lost a conflict.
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
        // Wait for any save that this server has in flight. The read below could return that save's changes before this
        // server has recorded them, and they would look like another server's.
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
            // klatch has refused to create this session, because a login in another tab had just replaced the browser's
            // cookie. The response has gone out without the new session's cookie, so no browser could use the session.
            // Do not try to create it again.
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
            // This save has changed the ID of a logged-in session. klatch counts the old ID as an ended session if the
            // save has also changed the user, or if the user's sessions had been revoked. It then queues the old ID, so
            // that some server calls sessionDestroyed. But the application's HttpSession has not ended, so take the old
            // ID off that queue.
            manager.listeners.queue.dismiss(oldKey);
        }
        return Outcome.DONE;
    }

    /**
     * Reports whether a save may be sent with a {@linkplain Form#LOSING made-up conflict}, to keep its changes out of
     * the stored session. That is only for ordinary saves, which klatch may drop. The result is false in these cases:
     *
     * <ul>
     *   <li>The request holds the lock, or has lost it. Its changes must not be dropped silently.
     *   <li>The session is new or has a new ID, or the save changes the user. klatch may store such a save despite a
     *       conflict.
     * </ul>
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
     * Returns the snapshot for the call that creates a session, or null if the call needs none. The call needs one if a
     * guest has arrived with a cookie that leads to no session. A login in another tab may just have replaced that
     * cookie, and klatch then refuses the creation. The snapshot has the request's HTTP method and response status,
     * from which klatch decides whether the request is still served or gets 409.
     */
    private Snapshot creationSnapshot(Change change) {
        if (!credentials.replacesDeadCookie(change.user)) {
            return null;
        }
        return describe(Snapshot.empty(Set.of(Names.TIMEOUT))).withStatus(view.exchange.status());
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
     * Handles a save that has lost a conflict: gives up the request's changes, and throws, so that the request fails.
     * The method does not throw in two cases:
     *
     * <ul>
     *   <li>klatch's reply says that the request is a page, which is served without its changes.
     *   <li>The response has already begun, so failing the request would only cut the response off.
     * </ul>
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
     * Ends the session in this JVM, as {@code invalidate()} does, after klatch has deleted the session in reply to a
     * save. klatch does that if the save removes the user but cannot be applied at once, as when another request holds
     * the lock.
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
            // klatch adds a warning to its reply if a save times out waiting for the lock. This client waits in a
            // separate lock call instead, and so gets no such warning. Log an equivalent one.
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
                // klatch has dropped the changes, but has still saved the independent attributes, such as a flash
                // message. The browser's version cookie must have that save's version, or the next request could read
                // an older version without those attributes.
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
     * Saves what background threads have changed. If another server has changed the same attribute, that server's value
     * stays. The method does nothing while a request uses the session, because that request will save. But a
     * request that is streaming its response might not save for hours, so it does not hold the method up. With {@code
     * allObjects} it still does, because the method would serialize objects that this request may be changing.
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
            boolean exists = view.state.storedKey == null || load(0, false);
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
     * Restarts the session's idle timeout at the end of a slow request: one whose last call to klatch was over a tenth
     * of that timeout ago. Tomcat counts idle time from the end of a request, but klatch counts from the last call.
     * Without this extra call, the session would expire earlier than on a stock Tomcat.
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
     * Ends the request's use of the session, and releases the lock. If the request has failed, its unsaved changes are
     * discarded, including a change of the session's ID.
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
