package klatch.spring.session;

import java.util.HashSet;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Snapshot;
import klatch.common.Credentials;
import klatch.common.Key;

/** One request's use of its session. This base class alone stands for work outside requests. It is thread-safe. */
class Visit {
    /** The status for an explicit save, which does not know the response. */
    static final int NO_STATUS = 0;

    /** A browser also sends the cookies of the applications at shorter paths. */
    private static final int MAX_IDS = 5;

    final Sessions sessions;
    final Credentials credentials = new Credentials();
    /** The last session that the request has loaded or created, or null. */
    volatile KlatchSession session;
    /** What has failed the request, or null. It stands even if the application catches it. */
    volatile KlatchException failure;

    private final ReentrantLock calling = new ReentrantLock();
    private final Queue<Runnable> events = new ConcurrentLinkedQueue<>();
    private final Set<String> tried = new HashSet<>();
    /** Whether a session was missing because of a login, to which the browser's cookies may belong by now. */
    private volatile boolean overtaken;

    Visit(Sessions sessions) {
        this.sessions = sessions;
    }

    /** Returns the request's method, or null outside requests. */
    String method() {
        return null;
    }

    boolean isCommitted() {
        return false;
    }

    /** Adds what names the request in the list of conflicts. */
    Snapshot describe(Snapshot snapshot) {
        return snapshot;
    }

    /** Returns the values of the request's cookies whose names end with {@link VersionCookie#SUFFIX}. */
    Stream<String> versionCookies() {
        return Stream.empty();
    }

    final boolean isRequest() {
        return method() != null;
    }

    final boolean isPage() {
        return "GET".equals(method()) || "HEAD".equals(method());
    }

    /** Runs a step that may call the cluster. Steps take turns, and after one has failed, a request runs no others. */
    final <T> T call(Supplier<T> step) {
        calling.lock();
        try {
            throwIfFailed();
            return step.get();
        } catch (KlatchException e) {
            throw fail(e);
        } finally {
            calling.unlock();
            Stream.generate(events::poll).takeWhile(Objects::nonNull).forEach(Runnable::run);
        }
    }

    final void run(Runnable step) {
        call(() -> {
            step.run();
            return null;
        });
    }

    /** Defers an event until the step is complete, because its listeners may use the session. */
    final void afterCall(Runnable event) {
        events.add(event);
    }

    final KlatchException fail(KlatchException cause) {
        if (isRequest() && failure == null) {
            failure = cause;
            sessions.report(cause);
        }
        return cause;
    }

    /** Gives the request the status of a repository's exception that the application has not handled. */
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

    /** Returns the session for the ID in a cookie or header, or null. Spring asks several times in one request. */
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
                found.stored.unlock();
            }
        }
        if (session != null || credentials.requestedKey == null) {
            credentials.requestedKey = key;
        }
        overtaken |= found.stored.replaced;
    }

    final KlatchSession create() {
        throwIfFailed();
        session = new KlatchSession(this, sessions.newKey());
        return session;
    }

    final boolean owns(String id) {
        return session != null && session.getId().equals(id);
    }

    /** Reports whether the request is a {@linkplain klatch.client.Reply#isLostPage lost page}, and sets no cookie. */
    final boolean isLostPage() {
        return session != null && session.stored.lostPage;
    }

    /** Reports whether the request's session has ended, as it may in the save of a logout. */
    final boolean hasEnded() {
        return session != null && session.isExpired();
    }

    final boolean hasLock() {
        return session != null && session.stored.hasLock();
    }

    /** Begins a locked block, and reports whether that has acquired the lock. */
    final boolean beforeBlock() {
        try {
            return call(() -> session != null && session.stored.lock());
        } catch (RuntimeException e) {
            unlock();
            throw e;
        }
    }

    /** Saves a block's changes, and releases the lock if the block has acquired it. */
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
                session.stored.unlock();
            }
        } finally {
            calling.unlock();
        }
    }

    /** Returns the new value of the version cookie, "" to delete it, or null to leave it. */
    final String newVersionCookie() {
        if (isLostPage()) {
            return null;
        }
        if (session != null && !session.isExpired() && session.stored.key != null) {
            StoredSession stored = session.stored;
            return stored.lastWrite == 0 || stored.replaced ? null : VersionCookie.format(stored.lastWrite, stored.key);
        }
        boolean gone = credentials.deletedKey != null || (credentials.requestedKey != null && !overtaken);
        return gone && versionCookies().findAny().isPresent() ? "" : null;
    }
}
