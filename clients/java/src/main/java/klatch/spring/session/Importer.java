package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collection;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import klatch.client.KlatchException;
import org.springframework.session.Session;
import org.springframework.util.Assert;

/** Copies sessions from another repository, such as Redis, when an application moves to klatch. */
final class Importer {
    private static final int THREADS = 16;
    private static final int SESSIONS_PER_REPORT = 1000;
    private static final int MAX_LOGGED_FAILURES = 10;

    private final Sessions sessions;
    private final Function<String, Session> source;
    private final Queue<String> pending;
    private final int total;
    private final AtomicInteger done = new AtomicInteger();
    private final AtomicInteger missing = new AtomicInteger();
    private final AtomicInteger imported = new AtomicInteger();
    private final AtomicInteger failed = new AtomicInteger();

    Importer(Sessions sessions, Function<String, Session> source, Collection<String> ids) {
        this.sessions = sessions;
        this.source = source;
        pending = new ConcurrentLinkedQueue<>(ids);
        total = ids.size();
    }

    int run() {
        Sessions.log(Level.INFO, "klatch: importing " + total + " sessions", null);
        ThreadFactory threads = Sessions.threads("klatch-import-");
        Executor executor = task -> threads.newThread(task).start();
        var workers = new CompletableFuture<?>[THREADS];
        Arrays.setAll(workers, i -> CompletableFuture.runAsync(this::work, executor));
        CompletableFuture.allOf(workers).join();

        String result = String.format(
                "klatch: imported %d of %d sessions; %d were missing or expired, and %d failed",
                imported.get(), total, missing.get(), failed.get());
        Assert.state(failed.get() == 0, result + ". The log has the reasons. Running the import again is safe");
        Assert.state(total == 0 || missing.get() < total, result + ". Check the IDs and the old repository's settings");
        Sessions.log(Level.INFO, result, null);
        return imported.get();
    }

    private void work() {
        for (String id = pending.poll(); id != null; id = pending.poll()) {
            try {
                copy(id);
            } catch (RuntimeException e) {
                if (failed.incrementAndGet() <= MAX_LOGGED_FAILURES) {
                    Sessions.log(
                            Level.WARNING,
                            "klatch: cannot import session "
                                    + sessions.keyOf(id).id(),
                            e);
                }
                if (e instanceof KlatchException && ((KlatchException) e).getStatus() == 503) {
                    pending.clear();
                }
            }
            int count = done.incrementAndGet();
            if (count % SESSIONS_PER_REPORT == 0) {
                Sessions.log(Level.INFO, "klatch: " + count + " of " + total + " sessions", null);
            }
        }
    }

    private void copy(String id) {
        Session old = source.apply(id);
        Duration remaining = old == null ? Duration.ZERO : remainingLifetime(old);
        if (remaining.isZero()) {
            missing.incrementAndGet();
            return;
        }
        var copy = new KlatchSession(new Visit(sessions), sessions.keyOf(id));
        copy.created = old.getCreationTime();
        copy.setMaxInactiveInterval(old.getMaxInactiveInterval());
        old.getAttributeNames().forEach(name -> copy.setAttribute(name, old.getAttribute(name)));
        if (copy.stored.importWith(remaining)) {
            imported.incrementAndGet();
        }
    }

    /** Returns zero for an expired session, and a negative time for one that never expires. */
    private static Duration remainingLifetime(Session session) {
        Duration timeout = session.getMaxInactiveInterval();
        if (timeout.isNegative()) {
            return timeout;
        }
        Duration remaining =
                Duration.between(Instant.now(), session.getLastAccessedTime().plus(timeout));
        return remaining.isNegative() ? Duration.ZERO : remaining;
    }
}
