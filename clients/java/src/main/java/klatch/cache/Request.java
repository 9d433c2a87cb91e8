package klatch.cache;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** The checks of one web request, or of one call outside a request. It is thread-safe. */
public final class Request {
    private static final int MAX_DELETED = 1_024;
    private static final int MAX_READ = 1_024;
    private static final int MAX_MISSES = 10_000;
    private static final int MAX_UNKEPT = 1_024;
    private static final long MAX_UNKEPT_BYTES = 16 << 20;
    /** How long the first check of a request counts for work that outlives the request. */
    private static final long AFTERMATH_NANOS = TimeUnit.MINUTES.toNanos(1);

    /**
     * A miss that a set may follow.
     *
     * @param since the check after which a deletion makes that set outdated. It has failed if the read has
     */
    record Missed(Check since, Lookup lookup) {}

    /**
     * The request may hold values that it has read at any time since its first check, and may use them in a load. So
     * what it loads is no newer than that check.
     */
    volatile Check first;
    /** The latest check, which may not have its response yet. It is null if the next read needs a new one. */
    volatile Check latest;

    /** The scopes that the request has invalidated or deleted. If one is missing, a later set only loses its value. */
    private final Set<String> deleted = new HashSet<>();
    /** For the scopes of each key that the request has missed and not written since, what {@link #takeMiss} returns. */
    private final Map<List<String>, Missed> misses = new LinkedHashMap<>();

    /** What the request has loaded since its latest check, but is too old for other requests, by its key's scopes. */
    private final Map<List<String>, Entry> unkept = new HashMap<>();

    /** The scopes of the values that the request has read. Beyond {@link #MAX_READ}, some are missing. */
    private volatile Set<String> read = ConcurrentHashMap.newKeySet();

    private long unkeptBytes;
    private boolean hasLocked;
    private boolean hasForgottenMiss;
    private int renewals;

    /**
     * Returns a Request for one call that is made after this request's response has ended. The caller may be unrelated
     * work, which needs its own check. But it may also be the handler of a browser that has left, which still holds what
     * it has read. So the first check counts for a while longer.
     */
    public Request afterEnd() {
        var next = new Request();
        if (first != null && first.hasSucceeded() && System.nanoTime() - first.sentAt < AFTERMATH_NANOS) {
            next.first = first;
            next.read = read;
        }
        return next;
    }

    /** Takes over the first check of earlier work that this request continues, unless the request has its own. */
    public synchronized void continueFrom(Request earlier) {
        if (first == null) {
            first = earlier.first;
        }
        addRead(earlier.read);
    }

    /** Makes the request's next read use a new check. */
    public void checkAgain() {
        renew(null);
    }

    /** Returns the request's first check, or one that has failed if it has made none. */
    public Check firstCheck() {
        Check check = first;
        return check == null ? new Check() : check;
    }

    /** Notes that the request has got its session's lock or turn, or has added a key, which may be a lock. */
    synchronized void locked() {
        hasLocked = true;
        renew(null);
    }

    /** Like {@link #locked()}, for a call that may have carried a check. See {@link #afterChange}. */
    synchronized void locked(Check check, int renewalsAtCall) {
        hasLocked = true;
        afterChange(check, renewalsAtCall);
    }

    /** Returns a number that changes whenever the request gets or needs another check. */
    synchronized int renewals() {
        return renewals;
    }

    /**
     * Takes a carried check, unless the request has got or needed another one during the call. It may have written on
     * another thread meanwhile, for example, which the check does not show.
     */
    synchronized void offer(Check check, int renewalsAtCall) {
        if (renewals == renewalsAtCall) {
            renew(check);
        }
    }

    /** Like {@link #offer}, but no earlier check counts any more. The check may be null. */
    private void afterChange(Check check, int renewalsAtCall) {
        renew(renewals == renewalsAtCall ? check : null);
    }

    /** Returns the latest check for a read. A carried check that no read has used does not count as the first. */
    synchronized Check use() {
        if (first == null) {
            first = latest;
        }
        return latest;
    }

    boolean isFirstCheckDone() {
        Check check = first;
        return check == null || check.done.isDone();
    }

    /**
     * Returns what a read with this check has to wait for. That includes the first check, which a later one can overtake.
     * A load gets the first check's epoch, and so must not begin before it.
     */
    CompletableFuture<Void> ready(Check check) {
        return isFirstCheckDone() ? check.done : CompletableFuture.allOf(first.done, check.done);
    }

    /** Sets the latest check. With null, the request checks again before its next read. */
    synchronized void renew(Check check) {
        renewals++;
        latest = check;
        unkept.clear();
        unkeptBytes = 0;
    }

    /** Remembers an entry that the cache has refused, unless the request has made another check than the given one. */
    synchronized void addUnkept(Entry entry, Check check) {
        boolean fits = unkept.size() < MAX_UNKEPT && unkeptBytes + entry.bytes.length <= MAX_UNKEPT_BYTES;
        if (check == latest && check.hasSucceeded() && fits) {
            unkept.put(entry.scopes.subList(0, 2), entry);
            unkeptBytes += entry.bytes.length;
        }
    }

    /** Returns what {@link #addUnkept} has remembered for this check, or null. */
    synchronized Entry findUnkept(List<String> scopes, Check check) {
        Entry entry = check == latest ? unkept.get(scopes) : null;
        return entry == null || entry.isExpired() ? null : entry;
    }

    /** Notes the scopes of a value that the request has read, and from which it may build others. */
    void addRead(Collection<String> scopes) {
        if (read.size() <= MAX_READ) {
            read.addAll(scopes);
        }
    }

    /** Returns what {@link #addRead} has got, unless that is too much for a put. */
    Optional<List<String>> read() {
        return Optional.of(List.copyOf(read)).filter(scopes -> scopes.size() <= MAX_READ);
    }

    /** Notes a miss. "scopes" are those of the cache and the key. */
    synchronized void missed(List<String> scopes, Lookup miss) {
        // Neither the request's own deletion nor that of a lock's last holder must drop what it loads afterwards.
        boolean isOwn = hasLocked || scopes.stream().anyMatch(deleted::contains);
        Check since = latest != null && isOwn ? latest : first;
        if (miss == Lookup.FAILED || since == null) {
            since = new Check();
        }
        // The value may come from a load that began at an earlier miss, and from what the request had read by then.
        misses.merge(scopes, new Missed(since, miss), (old, next) -> miss == Lookup.FAILED ? next : old);
        if (misses.size() > MAX_MISSES) {
            misses.remove(misses.keySet().iterator().next());
            hasForgottenMiss = true;
        }
    }

    /**
     * Forgets the miss of a key, and returns it, or null if there is none. Once the request has had to forget a miss, any
     * key counts as missed.
     */
    synchronized Missed takeMiss(List<String> scopes) {
        Missed missed = misses.remove(scopes);
        return missed == null && hasForgottenMiss ? new Missed(firstCheck(), Lookup.MISS) : missed;
    }

    /** Notes a write of some keys of a cache. {@link #afterChange} gets the last two arguments. */
    synchronized void wrote(String cacheScope, Collection<String> keyScopes, Check check, int renewalsAtCall) {
        keyScopes.forEach(scope -> misses.remove(List.of(cacheScope, scope)));
        removeRead(keyScopes);
        afterChange(check, renewalsAtCall);
    }

    synchronized void cleared(String cacheScope, Check check, int renewalsAtCall) {
        misses.keySet().removeIf(scopes -> scopes.contains(cacheScope));
        deleted(List.of(cacheScope));
        removeRead(List.of(cacheScope));
        afterChange(check, renewalsAtCall);
    }

    private void removeRead(Collection<String> scopes) {
        if (read.size() <= MAX_READ) {
            scopes.forEach(read::remove);
        }
    }

    /** Notes the request's own deletion. Its sets do not count: after a dropped one, the next may be just as old. */
    synchronized void deleted(Collection<String> scopes) {
        if (deleted.size() + scopes.size() <= MAX_DELETED) {
            deleted.addAll(scopes);
        }
    }
}
