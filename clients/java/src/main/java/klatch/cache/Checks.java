package klatch.cache;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import klatch.client.Client;

/**
 * Makes the checks of all caches of an application. Only one is in flight at a time, so responses cannot overtake each
 * other, and the requests that arrive meanwhile share the next one. It is thread-safe.
 */
final class Checks {
    /**
     * A check covers its requests for this many times its own duration, within the two limits. So a request that polls
     * sees a change soon, and spends at most a tenth of its time on checks.
     */
    private static final int COVER_FACTOR = 10;

    private static final long MIN_COVER_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    private static final long MAX_COVER_NANOS = TimeUnit.SECONDS.toNanos(3);
    /** How often a check also reports the local hits, for the console and the metrics. */
    private static final long REPORT_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** How long no check must have failed before the log says that the caches work again. */
    private static final long RECOVERY_NANOS = TimeUnit.SECONDS.toNanos(10);

    private static final int MAX_REPORTED = 100;

    /** It is null before the first response. */
    volatile Purges purges;
    /** The latest check that has succeeded. Before the first response, it is one that was never sent. */
    volatile Check last = new Check();

    private final Calls calls;
    private final Client.Log log;
    private final Map<String, AtomicLong> hits = new ConcurrentHashMap<>();
    private long nextReport = System.nanoTime();

    private long serial;
    /** The checks up to this number cover no request any more. */
    private volatile long expired;
    /** The check that waits to be sent, or null. */
    private Check next;

    private boolean sending;
    /** Whether the last check has failed. */
    private volatile boolean failing;
    /** When a check last failed. It is null again once the recovery has been logged. */
    private volatile Long lastFailure;

    Checks(Calls calls, Client.Log log) {
        this.calls = calls;
        this.log = log;
    }

    /** Returns a check that covers the request. It may not be done yet. */
    Check of(Request request) {
        synchronized (request) {
            if (request.latest == null || !covers(request.latest)) {
                request.renew(newCheck());
            }
            if (request.first == null) {
                request.first = request.latest;
            }
            return request.latest;
        }
    }

    private boolean covers(Check check) {
        return check.serial > expired && (!check.done.isDone() || System.nanoTime() - check.coversUntil < 0);
    }

    /** Makes every request check again before its next read, so that it sees an invalidation by this process. */
    synchronized void expire() {
        expired = serial;
    }

    /** Returns the counter of a cache's local hits, which a check reports and resets. */
    AtomicLong hitsOf(String cache) {
        return hits.computeIfAbsent(cache, name -> new AtomicLong());
    }

    /** Returns a check that has not been sent yet. Unlike a read, its caller also waits for it in an outage. */
    synchronized Check fresh() {
        if (!sending) {
            sending = calls.startChecking(this::sendAll);
        }
        if (sending && next == null) {
            next = new Check();
        }
        return sending ? next : end(number(new Check()));
    }

    private synchronized Check newCheck() {
        Check check = fresh();
        // In an outage, requests run their loads at once. The checks go on without them, until one succeeds.
        return failing ? end(number(new Check())) : check;
    }

    private static Check end(Check check) {
        long now = System.nanoTime();
        long cover = COVER_FACTOR * (now - check.sentAt);
        check.coversUntil = now + Math.min(Math.max(cover, MIN_COVER_NANOS), MAX_COVER_NANOS);
        check.done.complete(null);
        return check;
    }

    private synchronized Check number(Check check) {
        check.sentAt = System.nanoTime();
        check.serial = ++serial;
        return check;
    }

    /** Returns the check to send now. If there is none, the calling thread must stop sending. */
    private synchronized Check takeNext() {
        Check check = next;
        next = null;
        sending = check != null;
        return sending ? number(check) : null;
    }

    private void sendAll() {
        for (Check check = takeNext(); check != null; check = takeNext()) {
            try {
                send(check);
            } catch (RuntimeException e) {
                check.error = e;
                fail(e);
            } finally {
                end(check);
            }
        }
    }

    private void send(Check check) {
        Map<String, Object> body = purges == null ? new HashMap<>() : purges.position();
        body.put("hits", takeHits());
        Map<String, Object> response = calls.check(body);
        Purges current = Boolean.TRUE.equals(response.get("reset")) ? new Purges() : purges;
        check.epoch = current.apply(response);
        purges = current;
        check.purges = current;
        last = check;
        failing = false;
        if (lastFailure != null && System.nanoTime() - lastFailure >= RECOVERY_NANOS) {
            lastFailure = null;
            log.write(Level.INFO, "klatch: the caches work again", null);
        }
    }

    private void fail(RuntimeException cause) {
        if (lastFailure == null) {
            String message = "klatch: the caches are off, so every read runs its load: ";
            log.write(Level.WARNING, message + cause.getMessage(), null);
        }
        lastFailure = System.nanoTime();
        Check waiting = null;
        synchronized (this) {
            if (!failing) {
                waiting = next;
                next = null;
            }
            failing = true;
        }
        if (waiting != null) {
            end(number(waiting)); // its requests must not sit through a second timeout
        }
    }

    private Map<String, Long> takeHits() {
        var report = new HashMap<String, Long>();
        if (System.nanoTime() - nextReport >= 0) {
            nextReport = System.nanoTime() + REPORT_NANOS;
            hits.forEach((cache, counter) -> {
                if (counter.get() > 0 && report.size() < MAX_REPORTED) {
                    report.put(cache, counter.getAndSet(0));
                }
            });
        }
        return report;
    }
}
