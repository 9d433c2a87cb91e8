package klatch.spring.session;

import java.util.HashSet;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.TraceContext;
import klatch.common.Key;
import klatch.session.WebRequest;

/**
 * One HTTP request's use of its session. A real request has one of the subclasses, {@link ServletVisit} or
 * {@link ReactiveVisit}. A plain Visit stands for work on a session outside that session's own requests, as when a job
 * or an administrator changes the session. This class is thread-safe.
 */
class Visit extends WebRequest {
    /** Stands for the response's status when that is not known yet, as when a handler saves explicitly. */
    static final int NO_STATUS = 0;

    /**
     * How many session IDs one request may look up. A request can have several session cookies of the same name, such
     * as one for the path /shop and one for /. The limit keeps a request with many forged cookies from causing many
     * calls to the cluster.
     */
    private static final int MAX_IDS = 5;

    final Sessions sessions;
    /** The last session that the request has loaded or created, or null. */
    volatile KlatchSession session;
    /**
     * The error with which loading, locking or saving the session has failed, or null. The browser gets this error's
     * status even if the application catches the exception. If the application's normal response were sent, the visitor
     * would believe that an unsaved change had succeeded.
     */
    volatile KlatchException failure;

    private final ReentrantLock calling = new ReentrantLock();
    private final Queue<Runnable> events = new ConcurrentLinkedQueue<>();
    private final Set<String> tried = new HashSet<>();
    /**
     * Whether another request, such as a login in another tab, has replaced the session ID in this request's cookie. If
     * so, the browser's {@link VersionCookie} may belong to the new ID by now, and this response must not delete that
     * cookie.
     */
    volatile boolean overtaken;

    private volatile TraceContext trace = TraceContext.NONE;

    Visit(Sessions sessions) {
        this.sessions = sessions;
    }

    /** Returns the values of the request's cookies whose names end with {@link VersionCookie#SUFFIX}. */
    Stream<String> versionCookies() {
        return Stream.empty();
    }

    /**
     * Runs a step that may call the cluster, such as a load or a save. A request's steps run one at a time. Once one
     * has failed, all later steps of that request throw the same exception.
     */
    final <T> T call(Supplier<T> step) {
        calling.lock();
        try {
            throwIfFailed();
            return updateTrace().call(step);
        } catch (KlatchException e) {
            throw fail(e);
        } finally {
            calling.unlock();
            Stream.generate(events::poll).takeWhile(Objects::nonNull).forEach(Runnable::run);
        }
    }

    /**
     * Remembers the calling thread's span, if it has one, and returns the request's latest. The last save may come when
     * no span is current any more, as after an asynchronous request or a browser's disconnect.
     */
    private TraceContext updateTrace() {
        trace = sessions.client.tracing.current().or(trace);
        return trace;
    }

    final void run(Runnable step) {
        call(() -> {
            step.run();
            return null;
        });
    }

    /**
     * Delays the publication of an event until the current {@link #call} has finished. A listener may use the session,
     * and must not find it halfway through a save or a deletion.
     */
    final void afterCall(Runnable event) {
        events.add(event);
    }

    final KlatchException fail(KlatchException cause) {
        if (isRequest() && failure == null) {
            failure = cause;
            sessions.engine.report(cause);
        }
        return cause;
    }

    /** Fails the request with klatch's status, such as 503, if the application has let a KlatchException escape. */
    final void failIfCausedByKlatch(Throwable error) {
        Throwable cause = error instanceof KlatchException ? error : error.getCause();
        if (cause instanceof KlatchException) {
            fail((KlatchException) cause);
        }
    }

    final void throwIfFailed() {
        if (failure != null) {
            throw failure;
        }
    }

    /**
     * Returns the session for the ID in a cookie or header, or null. Spring asks several times in one request, but each
     * ID is looked up only once.
     *
     * @param exclusive whether to take the session's lock too, as on a locked path
     */
    final KlatchSession load(String id, boolean exclusive) {
        return call(() -> {
            if (session == null && tried.size() < MAX_IDS && tried.add(id)) {
                tryLoad(sessions.keyOf(id), exclusive);
            }
            return owns(id) && !session.isExpired() ? session : null;
        });
    }

    private void tryLoad(Key key, boolean exclusive) {
        var found = new KlatchSession(this, key);
        try {
            session = found.stored.load(VersionCookie.parse(versionCookies(), key), exclusive) ? found : null;
        } finally {
            if (session == null) {
                found.stored.remote.unlock();
            }
        }
        if (session != null || credentials.requestedKey == null) {
            credentials.requestedKey = key;
        }
        overtaken |= found.stored.remote.replaced;
    }

    /** Makes a call that waits for a turn, or returns null if none of the threads for such waits is free. */
    static Reply awaitTurn(Semaphore threads, Supplier<Reply> call) {
        if (!threads.tryAcquire()) {
            return null;
        }
        try {
            return call.get();
        } finally {
            threads.release();
        }
    }

    final KlatchSession create() {
        throwIfFailed();
        updateTrace();
        credentials.sessionCreated();
        session = new KlatchSession(this, sessions.newKey());
        return session;
    }

    void idChanged() {
        credentials.idChanged();
    }

    final boolean owns(String id) {
        return session != null && session.getId().equals(id);
    }

    /**
     * Reports whether the response must leave the cookies alone. That is so for a request whose save has
     * {@linkplain klatch.client.Reply#isLostPage lost a race} with a login, a logout or a lock. Such a request is still
     * served, but the browser may have a login's cookie by now.
     */
    final boolean isLostPage() {
        return session != null && session.stored.remote.lostPage;
    }

    /**
     * Reports whether the request's session has ended. invalidate() ends a session, but so can a save: if a save logs
     * the user out, and the node cannot store it, the node ends the whole session.
     */
    final boolean hasEnded() {
        return session != null && session.isExpired();
    }

    final boolean hasLock() {
        return session != null && session.stored.remote.hasLock();
    }

    /**
     * Prepares a locked block. It returns true if it has taken the lock for the block, and false if the request already
     * has the lock, or needs none.
     */
    final boolean beforeBlock() {
        try {
            return call(() -> session != null && session.stored.lock());
        } catch (RuntimeException e) {
            unlock();
            throw e;
        }
    }

    /** Saves a block's changes, and releases the lock if {@link #beforeBlock} has taken it for this block. */
    final void afterBlock(boolean acquired) {
        try {
            if (hasLock()) {
                run(() -> session.stored.save(NO_STATUS, acquired));
            }
        } finally {
            if (acquired) {
                unlock();
            }
        }
    }

    /** Releases the lock without a save, even after a failure. */
    final void unlock() {
        calling.lock();
        try {
            if (session != null) {
                session.stored.remote.unlock();
            }
        } finally {
            calling.unlock();
        }
    }

    /** Returns the new value of the {@link VersionCookie}, "" to delete that cookie, or null to leave it unchanged. */
    final String newVersionCookie() {
        if (isLostPage()) {
            return null;
        }
        if (session != null && !session.isExpired() && session.stored.key != null) {
            StoredSession stored = session.stored;
            return stored.lastWrite == 0 || stored.remote.replaced
                    ? null
                    : VersionCookie.format(stored.lastWrite, stored.key);
        }
        boolean gone = credentials.deletedKey != null || (credentials.requestedKey != null && !overtaken);
        return gone && versionCookies().findAny().isPresent() ? "" : null;
    }
}
