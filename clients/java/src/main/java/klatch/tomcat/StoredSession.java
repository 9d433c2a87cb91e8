package klatch.tomcat;

import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;

/** The calls that one request, or one task of the manager, makes for one session. It must be closed. */
final class StoredSession {
    /** Bounds the cost of looking for overwritten attributes in a session with many concurrent saves. */
    private static final long OVERWRITE_PAUSE_NANOS = TimeUnit.SECONDS.toNanos(10);
    /** How many races a save loses before it takes the lock. */
    private static final int MAX_CONFLICTS = 3;

    private enum Outcome {
        SAVED,
        /** Another server may have changed the session since this one read it. */
        CONFLICT,
        /** Another request has the lock. */
        LOCKED
    }

    final KlatchSession session;
    final View view;
    /** Whether another request has changed the ID, so that the browser may have newer cookies. */
    volatile boolean replaced;

    private final KlatchManager manager;
    private final Credentials credentials;
    /** The last state that klatch has confirmed for this request, or null. */
    private volatile State confirmed;

    private volatile ClusterLock lock;
    private volatile String seen;
    private volatile long savedBefore;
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
                : new Call(view.exchange == null ? "GET /v1/session?passive" : "GET /v1/session", state.key.secret())
                        .header("If-None-Match", cached == 0 ? null : "\"" + cached + "\"");
        Reply reply = send(call.after(Math.max(after, newest)));
        if (exclusive && reply.isError("session-replaced")) {
            return load(after, false);
        }
        replaced = Snapshot.of(reply).isReplaced();
        if (reply.isGone()) {
            return false;
        }
        credentials.update(reply.orThrow());
        if (exclusive) {
            takeLock(reply);
        }
        synchronized (session.lock) {
            if (reply.status() != 304) {
                session.refresh(state, Snapshot.of(reply), newest);
            }
            if (replaced) {
                view.state = state.fork(state.key); // its changes will be refused
            }
            view.exclusive = exclusive;
            seen = state.seen;
            savedBefore = view.state.lastSaved;
        }
        confirmed = state;
        return true;
    }

    /** Hands a session that has been loaded or created to the request. */
    void join() {
        synchronized (session.lock) {
            view.running = true;
            view.adoptUnattended();
        }
    }

    private void takeLock(Reply reply) {
        State state = view.state;
        lock = new ClusterLock(
                manager, credentials, state.storedKey, (String) reply.json().get("token"));
        List<State> holders;
        synchronized (session.lock) {
            holders = otherHolders().map(holder -> holder.state).collect(Collectors.toList());
        }
        holders.add(state);
        for (State holder : holders) { // the response to the save that released the lock may still be on its way
            holder.saving.lock();
            holder.saving.unlock();
        }
        synchronized (session.lock) {
            otherHolders().forEach(View::discard); // they have lost the lock
        }
    }

    private Stream<View> otherHolders() {
        return session.views.others(view).filter(other -> other.exclusive);
    }

    /** Returns the version that has this request's changes, or 0. Another request may have saved them. */
    long savedVersion() {
        long version = view.state.lastSaved;
        return version == savedBefore ? 0 : version;
    }

    /** Saves the changes, if there are any. The last save also releases the lock. */
    void save(boolean last) {
        view.encode(last);
        Outcome outcome = trySave(last, true);
        for (int conflicts = 1; outcome == Outcome.CONFLICT && conflicts < MAX_CONFLICTS; conflicts++) {
            long newest = view.state.newest();
            var read = new Call("GET /v1/session?passive&consistency=latest", view.state.storedKey.secret());
            boolean current = catchUp(send(read), newest);
            view.encode(last);
            outcome = trySave(last, current);
        }
        if (outcome != Outcome.SAVED) {
            saveUnderLock(last);
        }
    }

    /** A save that waited in klatch would be out of date by its turn, and would hold up the lock's holder here. */
    private void saveUnderLock(boolean last) {
        long newest = view.state.newest();
        Reply reply = send(ClusterLock.acquisition(view.state.storedKey));
        if (!reply.isGone() && reply.status() != 409) { // a login succeeds even then
            takeLock(reply.orThrow());
            catchUp(reply, newest);
        }
        view.encode(last);
        if (trySave(true, false) != Outcome.SAVED) {
            throw new KlatchException(503, "Another request has locked the session", null);
        }
        releaseLock();
    }

    /** Applies other servers' changes before a save. It returns false if klatch's own rules must settle a conflict. */
    private boolean catchUp(Reply reply, long newestBefore) {
        if (seen != null || reply.isGone() || reply.status() == 409) {
            return false;
        }
        Snapshot latest = Snapshot.of(reply.orThrow());
        List<String> lost;
        synchronized (session.lock) {
            session.refresh(view.state, latest, newestBefore);
            lost = view.abandonOutdated();
        }
        lost.forEach(manager.warnings::overwritten);
        return !latest.isReplaced();
    }

    private Outcome trySave(boolean release, boolean mayConflict) {
        synchronized (session.lock) {
            if (!view.hasChanges()) {
                return Outcome.SAVED;
            }
        }
        State state = view.state;
        boolean mayWait = lock == null && state.storedKey != null;
        Key oldKey = state.storedKey;
        List<Attribute> attributes = List.of();
        Change change;
        state.saving.lock();
        try {
            long ifMatch;
            synchronized (session.lock) {
                if (!view.hasChanges()) {
                    return Outcome.SAVED;
                }
                if (mayWait && mayConflict && otherHolders().findAny().isPresent()) {
                    return Outcome.LOCKED;
                }
                attributes = view.beginSave();
                boolean conditional = mayWait && mayConflict && needsLatest(attributes);
                ifMatch = conditional ? state.version : 0;
                if (conditional && (ifMatch == 0 || attributes.stream().anyMatch(view::isOutdated))) {
                    return Outcome.CONFLICT;
                }
                change = new Change(manager, state, attributes);
            }
            Reply reply = write(change, release, ifMatch);
            if (reply.status() == 412) {
                return Outcome.CONFLICT;
            }
            if (mayWait && reply.isError("session-locked")) {
                return Outcome.LOCKED;
            }
            if (reply.status() == 413) {
                String largest = "; largest in this save, before compression: " + change.describeLargest();
                throw new KlatchException(500, reply.describe() + largest, null);
            }
            saved(reply.orThrow(), attributes, release);
        } finally {
            synchronized (session.lock) {
                attributes.forEach(attribute -> attribute.sending = null);
            }
            state.saving.unlock();
        }
        if (change.fields.containsKey("keepSecret") && state.key.equals(credentials.requestedKey)) {
            manager.warnings.sessionFixation();
        }
        if (oldKey != null && !oldKey.equals(state.key) && !change.previousUser.isEmpty() && state.hasListener) {
            // After a change of user or a revocation, klatch has ended a session that goes on for the application.
            manager.listeners.dismiss(oldKey);
        }
        return Outcome.SAVED;
    }

    /** Reports whether a save has values that no request has set, which must not undo another server's removal. */
    private boolean needsLatest(List<Attribute> attributes) {
        if (view.exchange == null) {
            return !view.state.hasNewKey();
        }
        return seen == null && attributes.stream().anyMatch(view::isOnlyRead);
    }

    private Reply write(Change change, boolean release, long ifMatch) {
        State state = view.state;
        if (seen != null) {
            change.fields.put("seen", seen);
        }
        if (ifMatch != 0) {
            return send(newWrite(change, release).ifMatch(ifMatch));
        }
        boolean checks = lock == null
                && seen == null
                && !state.hasNewKey()
                && state.newest() != 0
                && System.nanoTime() - state.nextOverwriteCheck >= 0
                && change.expected.keySet().stream().anyMatch(manager.warnings::wouldReportOverwritten);
        if (checks) {
            Reply reply = send(newWrite(change, release).ifMatch(state.newest()));
            if (reply.status() != 412) {
                return reply;
            }
            state.nextOverwriteCheck = System.nanoTime() + OVERWRITE_PAUSE_NANOS;
            warnAboutOverwrites(change);
        }
        return send(newWrite(change, release));
    }

    private Call newWrite(Change change, boolean release) {
        State state = view.state;
        String query = lock != null && release ? "?release" : "";
        if (view.exchange == null) {
            query = "?passive";
        }
        Key previous = credentials.previousKey();
        Call call;
        if (state.storedKey != null) {
            String operation = state.hasNewKey() ? "rotate" : "save";
            call = new Call("POST /v1/session/" + operation + query, state.storedKey.secret()).withoutWaiting();
        } else if (previous != null && !change.user.isEmpty()) {
            // Even a dead cookie tells klatch that two logins, or a login and a logout, come from one browser.
            call = new Call("POST /v1/session/rotate", previous.secret());
        } else {
            boolean deadCookie = previous != null && credentials.proof == null;
            call = new Call("POST /v1/sessions", deadCookie ? previous.secret() : null).affinity(state.key.secret());
        }
        if (change.endsLogin()) {
            call.logout();
        }
        return call.header("Klatch-Lock", lock == null ? null : lock.token)
                .after(state.newest())
                .change(change.fields, change.toWire());
    }

    private void warnAboutOverwrites(Change change) {
        Reply reply = send(new Call("GET /v1/session?passive", view.state.key.secret()));
        if (reply.status() != 200) {
            return; // the save reports it
        }
        Map<String, Object> latest = Snapshot.of(reply).attributes();
        change.expected.forEach((name, expected) -> {
            Object stored = latest.getOrDefault(name, Attribute.REMOVED);
            if (!stored.equals(expected) && !stored.equals(change.values.get(name))) {
                manager.warnings.overwritten(name);
            }
        });
    }

    private void saved(Reply reply, List<Attribute> attributes, boolean released) {
        credentials.update(reply);
        replaced = Snapshot.of(reply).isReplaced();
        seen = Snapshot.of(reply).text("seen");
        confirmed = view.state;
        List<Attribute> overwritten;
        synchronized (session.lock) {
            view.state.saved(Snapshot.of(reply), attributes);
            view.saved();
            view.exclusive &= !released;
            overwritten = attributes.stream()
                    .filter(attribute -> attribute.superseded)
                    .filter(attribute -> !attribute.stored.equals(view.state.attribute(attribute.name).stored))
                    .collect(Collectors.toList());
        }
        overwritten.forEach(attribute -> manager.warnings.overwritten(attribute.name));
        if (lock != null && released) {
            lock.forget();
            lock = null;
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
            synchronized (session.lock) {
                if (!view.hasChanges()) {
                    return;
                }
            }
            if (view.state.storedKey == null || (load(0, false) && !replaced)) {
                synchronized (session.lock) {
                    view.forgetSuperseded();
                }
                boolean saved = trySave(true, true) == Outcome.SAVED;
                synchronized (session.lock) {
                    if (!saved) {
                        view.postpone();
                    }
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

    /** Releases the lock after a save. The request goes on like one that never had it. */
    void unlock() {
        synchronized (session.lock) {
            view.unlock();
        }
        releaseLock();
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
            session.views.remove(view);
            if (session.getCreationTimeInternal() == 0) { // it could not be loaded
                session.evictIfUnused();
            }
        }
        releaseLock();
        session.unbindDropped();
    }
}
