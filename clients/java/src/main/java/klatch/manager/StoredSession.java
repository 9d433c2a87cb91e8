package klatch.manager;

import java.lang.System.Logger.Level;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Predicate;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Revision;
import klatch.common.Values;
import klatch.manager.View.LockState;
import klatch.manager.View.Stage;
import klatch.session.Credentials;
import klatch.session.RemoteSession;
import klatch.session.RemoteSession.Outcome;
import klatch.session.WebRequest;

/**
 * Keeps the objects that a session's requests share in step with a {@link RemoteSession}, on behalf of one request or
 * one task of the manager. Whoever creates a StoredSession must {@link #close} it.
 */
final class StoredSession {
    private static final long MAX_RETRY_NANOS = TimeUnit.SECONDS.toNanos(13);
    private static final long RETRY_PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(50);

    final SharedSession session;
    final View view;
    /**
     * The calls to klatch. If it has the lock, the request may have lost that since, or have taken it only for one
     * save; the view's {@link LockState} tells these cases apart.
     */
    final RemoteSession remote;

    final Credentials credentials;
    /**
     * The session's ID and attributes as of the request's last successful load or save, or null. If the request changes
     * the ID and then fails, the session goes back to this {@link State}, and so to its old ID.
     */
    volatile State confirmed;

    private final SharedManager manager;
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

    /**
     * Opens a {@link View} of the session for a request. The exchange is null if the manager itself reads or saves the
     * session, outside any request. In that case, the calls to klatch do not reset the session's idle timeout.
     */
    StoredSession(SharedSession session, Exchange exchange) {
        this.session = session;
        this.manager = session.klatch;
        WebRequest request = exchange == null ? new WebRequest() : exchange;
        credentials = request.credentials;
        remote = new RemoteSession(manager.engine, request);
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
        Predicate<Revision> show = read -> {
            if (locks) {
                afterLockTaken();
            }
            return refresh(read, newest);
        };
        Runnable onOverdue = locks ? this::loseOverdueLock : null;
        if (!remote.load(state.key, Math.max(after, newest), state.version, onOverdue, show)) {
            return false;
        }
        synchronized (session.lock) {
            if (locks) {
                view.holdLock();
            }
            savedAtLoad = view.state.lastSaved;
        }
        confirmed = state;
        return true;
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
                Revision both = remote.reload(state.key, state.newest());
                if (both == null) {
                    return false;
                }
                session.refresh(state, both);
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
            view.noteUser();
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
        if (!remote.hasLock()) {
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
        if (remote.hasLock()) {
            saveBlock(true);
        } else {
            save(false);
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

    private void afterLockTaken() {
        synchronized (session.lock) {
            view.lockTaken();
        }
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

    /** Discards the unsaved changes of a request that has held the lock for too long. */
    private void loseOverdueLock() {
        discard();
        String message = "klatch: a request has held the lock of %s for %d seconds, and has lost it."
                + " End such requests sooner, or list them in noLockPaths";
        manager.logForClient(
                Level.ERROR, String.format(message, session, manager.engine.maxLockTime.toSeconds()), null);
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
            return !remote.hasLock()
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
     * Here, such a call would hold {@link SharedSession#saving} all that time. If the request with the lock ran on this
     * server, it could then neither save nor release the lock. Also, other requests may change the shared objects
     * during the wait.
     */
    private void saveAfterWaiting() {
        long deadline = System.nanoTime() + MAX_RETRY_NANOS;
        while (trySaveAfterWaiting(deadline) == Outcome.LOCKED) {
            // The lock call has failed without waiting, and the save has found the session still locked. That happens
            // if a login has replaced this request's session ID, because klatch does not lock a replaced ID. So poll
            // until the session is unlocked, or the deadline passes.
            LockSupport.parkNanos(RETRY_PAUSE_NANOS);
        }
        synchronized (session.lock) {
            view.lockReleased();
        }
        remote.unlock();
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

    /** Waits for the lock, and takes it if {@link RemoteSession#tryLock} can, without reloading the session. */
    private Reply tryLock() {
        Reply reply = remote.tryLock(view.state.storedKey, 0, this::loseOverdueLock);
        if (reply.status() < 300) {
            afterLockTaken();
        }
        return reply;
    }

    /**
     * Saves the changes that {@link View#encode} has found.
     *
     * @param release whether the save also releases the lock
     * @param mayWait what to do if another request has the lock. If true, the result is LOCKED, so that the caller can
     *     wait. If false, the save counts as having lost a conflict.
     */
    private Outcome sendSave(boolean release, boolean mayWait) {
        var save = new Save(this, release, mayWait);
        return save.finish(remote.save(save));
    }

    boolean hasChanges() {
        if (remote.lostPage && view.state.storedKey == null && view.exchange.isCommitted()) {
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

    /** Reports whether the request has ended this session itself. */
    boolean isEndedByRequest() {
        return credentials.deletedKey != null && credentials.deletedKey.equals(view.state.storedKey);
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
            if (view.state.storedKey == null || load(0, false)) {
                saveWithoutConflict();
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

    private void saveWithoutConflict() {
        var save = new Save(this, true, true);
        Outcome outcome = save.finish(remote.trySave(save, false));
        synchronized (session.lock) {
            if (outcome == Outcome.OUTDATED || outcome == Outcome.LOCKED) {
                view.postpone();
            } else if (outcome == Outcome.GONE) {
                view.discard();
            }
        }
    }

    /**
     * Restarts the session's idle timeout at the end of a slow request: one whose last call to klatch was over a tenth
     * of that timeout ago. A container counts idle time from the end of a request, but klatch counts from the last call.
     * Without this extra call, the session would expire earlier than under the container's own manager.
     */
    void touchIfSlow() {
        long timeout = TimeUnit.SECONDS.toNanos(session.getMaxInactiveInterval());
        if (timeout > 0 && System.nanoTime() - remote.lastCall > timeout / 10) {
            try {
                remote.touch(view.state.key);
            } catch (KlatchException e) {
                manager.engine.report(e);
            }
        }
    }

    /** Reports whether the request is known to have lost the lock that it took. */
    boolean hasLostLock() {
        return remote.hasLock() && !view.holdsLock();
    }

    /** Releases the lock after a save. The request goes on like one that never had it. */
    void unlock() {
        synchronized (session.lock) {
            view.forgetAssignments();
            view.lockReleased();
        }
        remote.unlock();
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
            if (session.container.times().created() == 0) { // it was never loaded, so there is nothing to cache
                session.evictIfUnused();
            }
        }
        remote.unlock();
        session.unbindDropped();
    }
}
