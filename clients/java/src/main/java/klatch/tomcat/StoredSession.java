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

/** The calls that one request, or one task of the manager, makes for one session. It must be closed. */
final class StoredSession {
    /** What a save sends of its snapshot. */
    private enum Form {
        VERSION,
        CONTENT,
        /** The content of a save that must lose, such as that of a page that may only have shown an older cart. */
        YIELDING
    }

    private enum Outcome {
        /** The changes are saved or dropped, or there are none. */
        SETTLED,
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
    /** Whether the last save was that of a {@linkplain Reply#isLostPage lost page}. */
    volatile boolean lostPage;

    private final KlatchManager manager;
    private final Credentials credentials;
    /** The last state that klatch has confirmed for this request, or null. */
    private volatile State confirmed;

    private volatile ClusterLock lock;
    private volatile long savedBefore;
    /** The {@link #savedVersion} of the use that this one continues, or 0. */
    private volatile long savedEarlier;

    private volatile long lastCall = System.nanoTime();

    /** Begins a use of the session. The exchange is null for the manager, whose calls keep no session alive. */
    StoredSession(KlatchSession session, Exchange exchange) {
        this.session = session;
        this.manager = session.klatch;
        this.credentials = exchange == null ? new Credentials() : exchange.credentials;
        synchronized (session.lock) {
            view = new View(session, session.views.state, exchange);
            session.views.add(view);
        }
    }

    /** Reads or revalidates the session, and reports whether it exists. */
    boolean load(long after, boolean exclusive) {
        State state = view.state;
        long newest = state.newest();
        long cached = state.version;
        Call call = exclusive
                ? ClusterLock.acquisition(state.key)
                : newRead(state.key).header("If-None-Match", cached == 0 ? null : "\"" + cached + "\"");
        Reply reply = send(call.after(Math.max(after, newest)));
        if (reply.isError("session-replaced")) {
            replaced = true;
            return false; // with a read instead of the lock, a visitor could spend the old balance again and again
        }
        replaced = Revision.of(reply).isReplaced();
        if (reply.isGone()) {
            return false;
        }
        credentials.update(reply.orThrow());
        if (exclusive) {
            takeLock(reply);
        }
        if (reply.status() != 304 && !refresh(Revision.of(reply), newest)) {
            return false;
        }
        synchronized (session.lock) {
            if (replaced) {
                view.state = state.fork(state.key); // its changes will be refused
            }
            if (exclusive) {
                view.holdLock();
            }
            savedBefore = view.state.lastSaved;
        }
        confirmed = state;
        return true;
    }

    private Call newRead(Key key) {
        return view.exchange == null ? key.inspection("") : new Call("GET /v1/session", key.secret());
    }

    /** Applies a read that began when the given version was the newest, and reports whether the session exists. */
    private boolean refresh(Revision read, long newestBefore) {
        State state = view.state;
        session.saving.lock();
        try {
            if (!state.hasOvertaken(read, newestBefore)) {
                session.refresh(state, read);
            } else if (!state.includes(read)) {
                // The read lacks a save of this server, and the state may lack one of another server.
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
            view.adoptUnattended();
        }
    }

    /**
     * Locks the session if the request has unsaved changes, and reports whether its snapshot is still the latest state.
     * The changes then go with the block's save: a request that loaded them without the block's would get a conflict.
     * Otherwise the caller must {@link #saveBeforeBlock} and {@link #restart}.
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

    /** Ends this use, and returns the one in which the request goes on to {@link #lockAfter} it. */
    StoredSession restart() {
        StoredSession next;
        synchronized (session.lock) {
            next = new StoredSession(session, view.exchange);
            if (!session.key().equals(view.state.key)) { // it has no right to the state after another request's login
                next.view.state = view.state.fork(view.state.key);
            }
            next.savedEarlier = savedVersion();
        }
        close(false);
        return next;
    }

    /** Locks and reloads the session in mid-request. */
    void lockAfter(StoredSession previous) {
        if (!load(savedEarlier, true)) {
            throw new KlatchException(409, "Another request has ended the session, or changed its ID", null);
        }
        synchronized (session.lock) {
            join();
            view.adoptObjects(previous.view);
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
        session.saving.lock(); // the response to the save that released the lock may still be on its way
        session.saving.unlock();
        synchronized (session.lock) {
            otherHolders().forEach(View::discard); // they have lost the lock
        }
    }

    /** The request keeps the lock's token, so that klatch refuses its later saves. */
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

    /** Returns the version that has this request's changes, or 0. Another request may have saved them. */
    long savedVersion() {
        long version = view.state.lastSaved;
        return version == savedBefore ? savedEarlier : version;
    }

    /** Saves the changes, if there are any. The last save also releases the lock. */
    void save(boolean last) {
        view.encode(last);
        if (!hasChanges()) {
            return;
        }
        boolean mustWait = isLockedHere() && !logsOut();
        if (mustWait || settle(last, true) == Outcome.LOCKED) {
            saveUnderLock();
        }
    }

    /** Saves the changes of a locked block, if there are any. That save can also release the lock. */
    void saveBlock(boolean release) {
        view.encode(false);
        settle(release, true);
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
     * A save that waited in klatch would be out of date by its turn, and would hold up the lock's holder here. The
     * request keeps its snapshot, so this save can conflict like any other.
     */
    private void saveUnderLock() {
        long deadline = System.nanoTime() + MAX_RETRY_NANOS;
        while (trySaveUnderLock(deadline) != Outcome.SETTLED) {
            // After a login, the old ID cannot get the lock, so its save needs a moment at which no request has it.
            // Waiting in klatch would block a holder on this server, which needs session.saving too.
            LockSupport.parkNanos(RETRY_PAUSE_NANOS);
        }
        synchronized (session.lock) {
            view.lockReleased();
        }
        releaseLock();
    }

    /** Sends the save even without the lock, because only klatch's reply to that says whether a page may be served. */
    private Outcome trySaveUnderLock(long deadline) {
        Reply reply = tryLock();
        boolean timedOut = reply.isLocked() || System.nanoTime() - deadline > 0;
        view.encode(false);
        return settle(true, !timedOut);
    }

    /** Takes the lock without a reload, unless the wait times out, or the ID has ended or been replaced. */
    private Reply tryLock() {
        Reply reply = send(ClusterLock.acquisition(view.state.storedKey));
        boolean denied = reply.isLocked() || reply.isGone() || reply.status() == 409;
        if (!denied) {
            takeLock(reply.orThrow());
        }
        return reply;
    }

    /** Saves with the snapshot's version, and then with its content if klatch needs that. */
    private Outcome settle(boolean release, boolean mayWait) {
        Outcome outcome = trySave(release, mayWait, Form.VERSION);
        if (outcome != Outcome.OUTDATED) {
            return outcome;
        }
        boolean isPage = List.of("GET", "HEAD").contains(view.exchange.method());
        Set<String> possiblyUnchanged = isPage ? view.possiblyUnchanged() : Set.of();
        return trySave(release, mayWait, isChangedElsewhere(possiblyUnchanged) ? Form.YIELDING : Form.CONTENT);
    }

    private boolean isChangedElsewhere(Set<String> names) {
        if (names.isEmpty()) {
            return false;
        }
        session.saving.lock(); // or a save of this server would look like another's
        try {
            Reply reply = send(new Call("GET /v1/session?passive&consistency=latest", view.state.storedKey.secret()));
            if (reply.status() != 200) {
                return false; // the save reports it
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
            return false; // the page was served without this session's cookie
        }
        synchronized (session.lock) {
            if (view.exchange == null) {
                view.forgetSuperseded();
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
                    return Outcome.SETTLED;
                }
                attributes = view.beginSave();
                change = new Change(manager, view, attributes);
                boolean mustLose = view.mustLose();
                if (mustLose && !mayYield(change)) {
                    throw new KlatchException(409, "The session has changes of a failed or outdated request", null);
                }
                boolean needsContent = mustLose || !view.history.equalsStoredVersion(state, change);
                if (state.storedKey == null) {
                    snapshot = creationSnapshot(change);
                } else if (form == Form.VERSION && needsContent) {
                    return Outcome.OUTDATED;
                } else {
                    snapshot = snapshot(change, mustLose ? Form.YIELDING : form);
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
                return Outcome.SETTLED;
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
            return Outcome.SETTLED;
        }
        if (change.fields.containsKey("keepSecret") && state.key.equals(credentials.requestedKey)) {
            manager.warnings.sessionFixation();
        }
        if (oldKey != null && !oldKey.equals(state.key) && !change.previousUser.isEmpty() && state.hasListener) {
            // After a change of user or a revocation, klatch has ended a session that goes on for the application.
            manager.listeners.queue.dismiss(oldKey);
        }
        return Outcome.SETTLED;
    }

    /** Reports whether klatch lets a save lose. It does not for a login, a rotation or a logout, or for what follows. */
    private boolean mayYield(Change change) {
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
        snapshot.withContent(view.history.content(view.state, change), view.state.toWire(view.carriedReads()))
                .withStatus(view.stage() == Stage.ENTERING_BLOCK ? 200 : view.exchange.status());
        return form == Form.YIELDING && mayYield(change) ? snapshot.yielding() : snapshot;
    }

    /** Returns the snapshot for a new session, or null if that cannot lose a race. */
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

    /** Gives up the changes, and fails the request, unless klatch has it served, or that would only cut a stream. */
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

    /** Goes on as after {@code invalidate()}, because klatch has completed a logout by ending the session. */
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
        } else if (reply.isLostPage() && reply.isLocked()) { // klatch does not know that this save has waited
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
                view.state.lastSaved = result.number("version"); // the next page must see a flash message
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

    /** Saves what has changed outside requests, unless another server has changed the same attribute. */
    void flush(boolean allObjects) {
        synchronized (session.lock) {
            if (session.views.others(view).anyMatch(other -> allObjects || !other.isStreaming())) {
                return;
            }
            view.adoptUnattended();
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
            if (exists && trySave(true, true, Form.VERSION) != Outcome.SETTLED) {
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

    /** Restarts the idle timeout after a request that took over a tenth of it. Tomcat counts from a request's end. */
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

    /** Ends the use. After a failure, its changes are discarded, and so is a change of ID. */
    void close(boolean failed) {
        synchronized (session.lock) {
            if (failed) {
                view.discard();
            }
            if (failed && confirmed != null && view.state.hasNewKey()) {
                session.replaceState(view.state, confirmed);
            }
            session.views.remove(view, failed);
            if (session.getCreationTimeInternal() == 0) { // it could not be loaded
                session.evictIfUnused();
            }
        }
        releaseLock();
        session.unbindDropped();
    }
}
