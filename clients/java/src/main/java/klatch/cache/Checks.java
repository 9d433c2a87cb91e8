package klatch.cache;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import klatch.client.Client;
import klatch.client.KlatchException;
import klatch.client.TraceContext;

/**
 * Makes the checks of all caches of an application, unless another call has {@linkplain CarriedCheck carried} them. One
 * "check" call is in flight at a time, and the requests that arrive meanwhile share the next one. It is thread-safe.
 */
final class Checks {
    /**
     * A check covers its requests for this many times its own duration, within the two limits. So a request that polls
     * sees a change soon, and spends at most a tenth of its time on checks.
     */
    private static final int COVER_FACTOR = 10;

    private static final long MAX_COVER_NANOS = TimeUnit.SECONDS.toNanos(3);
    /** How often a check also reports the local hits, for the console and the metrics. */
    private static final long REPORT_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** How long no check must have failed before the log says that the caches work again. */
    private static final long RECOVERY_NANOS = TimeUnit.SECONDS.toNanos(10);

    private static final int MAX_REPORTED = 100;

    /** One "check" call. */
    private static final class Round {
        /** The check of the reads, which fails if the call takes too long. */
        final Check forReads = new Check();
        /** The call's own outcome. */
        final CompletableFuture<Check> outcome = new CompletableFuture<>();

        boolean hasReads;
    }

    /** The least time for which a check covers its request. Only tests change this field and the next. */
    volatile long minCoverNanos = TimeUnit.MILLISECONDS.toNanos(100);
    /** How long hits stay unreported while all checks are carried. */
    volatile long maxUnreportedMillis = 5_000;

    /** It is null before the first response. */
    volatile Purges purges;
    /** The successful check with the highest epoch. Before the first response, it is one that was never sent. */
    volatile Check last = new Check();

    private final Calls calls;
    private final Client.Log log;
    private final ExecutorService thread;
    private final Map<String, AtomicLong> hits = new ConcurrentHashMap<>();
    /** It is done unless a report of the hits is planned. */
    private CompletableFuture<Void> report = CompletableFuture.completedFuture(null);

    private long nextReport = System.nanoTime();

    private long serial;
    /** The checks whose barrier is at most this number cover no request any more. */
    private volatile long expired;
    /** The call that waits to be sent, or null. */
    private Round next;

    /** Whether the last "check" call has failed, or is overdue. */
    private volatile boolean failing;
    /** When a check last failed. It is null again once the recovery has been logged. */
    private volatile Long lastFailure;

    Checks(Calls calls, Client.Log log) {
        this.calls = calls;
        this.log = log;
        thread = calls.newPool(1);
    }

    /** Returns a check that covers the request. It may not be done yet. */
    Check of(Request request) {
        synchronized (request) {
            if (!covers(request)) {
                request.renew(forRead());
            }
            return request.use();
        }
    }

    /**
     * Returns a new check of the request, which the caller must have a get carry, or else pass to {@link #sendAlone}.
     * Returns null if the request needs no check, or if no call can carry one.
     */
    Check forGet(Request request) {
        synchronized (request) {
            if (covers(request) || failing || purges == null || !request.isFirstCheckDone()) {
                return null;
            }
            request.renew(number(new Check()));
            return request.use();
        }
    }

    /** Ends a result of {@link #forGet} with a "check" call. */
    CompletableFuture<Void> sendAlone(Check check) {
        Check call = forRead();
        return call.done.thenRun(() -> check.endLike(call));
    }

    /** Fails a result of {@link #forGet} whose get is overdue. A "check" call then finds out if that is an outage. */
    void abandon(Check check) {
        forRead();
        end(check, null, 0);
    }

    /** Reports whether the request can read without another check. */
    boolean covers(Request request) {
        Check check = request.latest;
        if (check == null || check.sender != this || check.barrier <= expired) {
            return false;
        }
        return !check.done.isDone() || System.nanoTime() - check.coversUntil < 0;
    }

    /** Makes every request check again before its next read, so that it sees an invalidation by this process. */
    synchronized void expire() {
        expired = serial;
    }

    /**
     * Ends a call that may have changed what its requests must see, such as a write or the request for a lock.
     *
     * @param carried the call's check, or null
     * @param expires whether all other requests must check again
     * @return the check, or null if it may lack another invalidation by this process
     */
    synchronized Check afterChange(Check carried, boolean expires) {
        boolean counts = carried != null && carried.serial > expired;
        if (expires) {
            expire();
        }
        if (counts) {
            carried.barrier = ++serial;
        }
        return counts ? carried : null;
    }

    /** Notes a check that another call has carried. */
    synchronized void carried(Check check) {
        noteLast(check);
        if (report.isDone()) {
            report = new CompletableFuture<>();
            calls.unlessDone(report, TimeUnit.MILLISECONDS.toNanos(maxUnreportedMillis), this::reportHits);
        }
    }

    /** Drops the planned report, whose timer would keep a thread running after the application has stopped. */
    synchronized void cancelReport() {
        report.complete(null);
    }

    private synchronized void noteLast(Check check) {
        if (check.isIn(purges) && (!last.isIn(purges) || check.epoch >= last.epoch)) {
            last = check;
        }
    }

    private void reportHits() {
        cancelReport();
        if (hits.values().stream().anyMatch(counter -> counter.get() > 0)) {
            fresh();
        }
    }

    /** Returns the counter of a cache's local hits, which a check reports and resets. */
    AtomicLong hitsOf(String cache) {
        return hits.computeIfAbsent(cache, name -> new AtomicLong());
    }

    /** Makes a check for a caller that waits for it even in an outage. The future fails with KlatchException. */
    synchronized CompletableFuture<Check> fresh() {
        return nextRound().outcome;
    }

    private synchronized Check forRead() {
        Round round = nextRound();
        if (failing || round.forReads.done.isDone()) {
            // In an outage, requests run their loads at once. The checks go on without them, until one succeeds.
            return end(number(new Check()), null, 0);
        }
        if (!round.hasReads) {
            round.hasReads = true;
            calls.unlessDone(round.forReads.done, calls.maxReadNanos, () -> fail(round, "klatch does not respond"));
        }
        return round.forReads;
    }

    private Round nextRound() {
        if (next != null) {
            return next;
        }
        var round = new Round();
        round.forReads.sender = this;
        try {
            thread.execute(() -> TraceContext.NONE.run(() -> run(round))); // it serves many requests, so has no trace
            next = round;
        } catch (RejectedExecutionException e) {
            round.outcome.completeExceptionally(Calls.refusal(thread));
            end(number(round.forReads), null, 0);
        }
        return round;
    }

    synchronized Check number(Check check) {
        check.sender = this;
        check.sentAt = System.nanoTime();
        check.serial = ++serial;
        check.barrier = serial;
        return check;
    }

    private Check end(Check check, Purges result, long epoch) {
        long cover = Math.min(COVER_FACTOR * (System.nanoTime() - check.sentAt), MAX_COVER_NANOS);
        return check.end(result, epoch, Math.max(cover, minCoverNanos));
    }

    /** Numbers a check, unless its reads have given up on it. */
    private synchronized Check numberOnce(Check check) {
        return check.serial == Long.MAX_VALUE ? number(check) : check;
    }

    private void run(Round round) {
        Check check;
        synchronized (this) {
            next = null;
            numberOnce(round.forReads);
            check = number(new Check());
        }
        try {
            send(check);
            round.outcome.complete(check);
            round.forReads.endLike(check);
        } catch (RuntimeException e) {
            fail(round, e instanceof KlatchException failure ? failure.describe() : e.getMessage());
            round.outcome.completeExceptionally(new KlatchException(503, e.getMessage(), e));
        }
    }

    private void send(Check check) {
        Map<String, Object> body = purges == null ? new HashMap<>() : purges.position();
        body.put("hits", takeHits());
        Map<String, Object> response =
                calls.send(calls.call("check", body).optional()).json();
        Purges current = Boolean.TRUE.equals(response.get("reset")) ? new Purges() : purges;
        long epoch = current.apply(response);
        purges = current;
        noteLast(end(check, current, epoch));
        failing = false;
        if (lastFailure != null && System.nanoTime() - lastFailure >= RECOVERY_NANOS) {
            lastFailure = null;
            log.write(Level.INFO, "klatch: the caches work again", null);
        }
    }

    private void fail(Round round, String cause) {
        Round waiting;
        boolean isNew;
        synchronized (this) {
            isNew = lastFailure == null;
            lastFailure = System.nanoTime();
            failing = true;
            waiting = next;
        }
        if (isNew) {
            log.write(Level.WARNING, "klatch: the caches are off, so every read runs its load: " + cause, null);
        }
        end(numberOnce(round.forReads), null, 0);
        if (waiting != null) {
            end(numberOnce(waiting.forReads), null, 0); // its requests must not sit through a second timeout
        }
    }

    private Map<String, Long> takeHits() {
        var taken = new HashMap<String, Long>();
        if (System.nanoTime() - nextReport >= 0) {
            nextReport = System.nanoTime() + REPORT_NANOS;
            hits.forEach((cache, counter) -> {
                if (counter.get() > 0 && taken.size() < MAX_REPORTED) {
                    taken.put(cache, counter.getAndSet(0));
                }
            });
        }
        return taken;
    }
}
