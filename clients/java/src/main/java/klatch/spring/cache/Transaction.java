package klatch.spring.cache;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.stream.Collectors;
import klatch.cache.Check;
import klatch.cache.ClearRepeat;
import klatch.cache.Lookup;
import klatch.cache.Request;
import klatch.cache.SharedCache;
import klatch.cache.Value;
import org.springframework.cache.interceptor.CacheErrorHandler;

/**
 * What one database transaction has to do to the caches when it ends. It repeats its evictions, because another request
 * may have cached the old row again before the commit. And it withholds the results of its annotated methods until the
 * commit, because they may come from rows that are rolled back. It is thread-safe.
 */
final class Transaction {
    /** A value may need a call of its own at the commit. Beyond this many in a cache, a put only evicts. */
    private static final int MAX_VALUES = 100;
    /** The limit for the withheld values of one cache together. */
    private static final long MAX_BYTES = 16 << 20;

    /** The last thing that a transaction has done to a key. */
    static final class Change {
        /** The withheld value of a load or a {@code @CachePut}, or null. */
        final Value value;
        /** The miss that the value was loaded for, or null. */
        final Lookup miss;
        /** Whether a hand-written put has stored its value. It never fails, and is null for other changes. */
        final CompletableFuture<Boolean> stored;
        /** The check after which an invalidation makes the withheld value outdated. It is null until it is known. */
        volatile Check since;

        private final Request request;

        private Change(Request request, Value value, Lookup miss, CompletableFuture<Boolean> stored) {
            this.request = request;
            this.value = value;
            this.miss = miss;
            this.stored = stored;
        }

        static Change evicted(Request request) {
            return new Change(request, null, null, null);
        }

        static Change loaded(Request request, Value value, Lookup miss) {
            var change = new Change(request, value, miss, null);
            change.since = request.firstCheck();
            return change;
        }

        static Change put(Request request, Value value) {
            return new Change(request, value, null, null);
        }

        static Change written(Request request, CompletableFuture<Boolean> stored) {
            return new Change(request, null, null, stored);
        }

        /** Reports whether a hand-written put has stored its value. The put must have ended. */
        private boolean isStored() {
            return stored != null && stored.join();
        }

        /** Reports whether the cache may have a value that is older than this change. */
        boolean hidesCache() {
            return miss == null && (stored == null || !stored.getNow(true));
        }
    }

    /** The part of a transaction between two savepoints. A rollback marks those, and so need not visit the changes. */
    private static final class Part {
        boolean isRolledBack;
    }

    /** What a transaction has done to one cache. */
    private static final class Changes {
        final KlatchCache cache;
        final Map<String, Change> byKey = new HashMap<>();
        /** The keys that were evicted, also if a hand-written put has followed. */
        final Set<String> evicted = new HashSet<>();
        /** The eviction of all keys, or null. */
        Change cleared;
        /** The request of the latest change. */
        Request request;

        private int values;
        private long bytes;
        /** The part in which each key's change was made. */
        private final Map<String, Part> parts = new HashMap<>();

        Changes(KlatchCache cache) {
            this.cache = cache;
        }

        Change find(String key) {
            Change change = byKey.get(key);
            if (change == null || isCurrent(key) || (change.stored != null && !evicted.contains(key))) {
                return change == null ? cleared : change;
            }
            return change.miss == null ? Change.evicted(change.request) : null;
        }

        private boolean isCurrent(String key) {
            return !parts.get(key).isRolledBack;
        }

        void add(String key, Change change, Part part) {
            Change earlier = find(key);
            if (change.miss != null && earlier != null && earlier.miss == null) {
                return; // a load must not cancel an eviction
            }
            if (change.miss == null && change.stored == null) {
                evicted.add(key);
            }
            count(byKey.remove(key), -1);
            boolean fits =
                    change.value == null || (values < MAX_VALUES && bytes + change.value.bytes.length <= MAX_BYTES);
            if (fits || change.miss == null) {
                Change kept = fits ? change : Change.evicted(change.request);
                byKey.put(key, kept);
                parts.put(key, part);
                count(kept, 1);
            }
            request = change.request;
        }

        private void count(Change change, int sign) {
            if (change != null && change.value != null) {
                values += sign;
                bytes += (long) sign * change.value.bytes.length;
            }
        }

        CompletableFuture<Void> send() {
            // An asynchronous method's put may still be on its way.
            var writes = new ArrayList<CompletableFuture<?>>();
            byKey.values().stream()
                    .filter(change -> change.stored != null)
                    .forEach(change -> writes.add(change.stored));
            return allOf(writes).thenCompose(ignored -> {
                if (cleared == null) {
                    return sendKeys(null);
                }
                return byKey.keySet().stream()
                                .anyMatch(key ->
                                        hasCommittedPut(key) || byKey.get(key).isStored())
                        ? sendKeys(ClearRepeat.send(cache.shared, cleared.request))
                        : cache.shared.invalidateAll(cleared.request);
            });
        }

        private boolean hasCommittedPut(String key) {
            Change change = byKey.get(key);
            return isCurrent(key) && change.miss == null && (change.isStored() || change.since != null);
        }

        /** "clear" is null unless the transaction has cleared the cache. */
        private CompletableFuture<Void> sendKeys(CompletableFuture<ClearRepeat> clear) {
            SharedCache shared = cache.shared;
            var calls = new ArrayList<CompletableFuture<?>>(clear == null ? List.of() : List.of(clear));
            var dropped = new ArrayList<String>();
            var repeated = new ArrayList<String>();
            byKey.forEach((key, change) -> {
                if (change.miss != null) {
                    if (isCurrent(key)) {
                        calls.add(shared.fill(change.request, key, change.value, change.miss));
                    }
                } else if (hasCommittedPut(key)) {
                    if (change.stored == null) {
                        calls.add(put(key, change, clear));
                    }
                } else if (evicted.contains(key)) {
                    repeated.add(key); // also after a rollback, because a commit that has failed may have taken effect
                } else if (!change.isStored() && isCurrent(key)) {
                    dropped.add(key); // its caller has had any error, so this must not fail the commit
                }
            });
            calls.add(shared.deleteLoaded(request, repeated));
            calls.add(shared.deleteLoadedQuietly(request, dropped));
            return allOf(calls);
        }

        private CompletableFuture<Boolean> put(String key, Change change, CompletableFuture<ClearRepeat> clear) {
            Check since = change.since;
            return clear == null
                    ? cache.shared.put(change.request, key, change.value, since)
                    : clear.thenCompose(repeat -> repeat.put(change.request, key, change.value, since));
        }

        void report(RuntimeException error, CacheErrorHandler handler) {
            if (cleared != null) {
                handler.handleCacheClearError(error, cache);
                return;
            }
            byKey.forEach((key, change) -> {
                if (change.miss == null) {
                    handler.handleCacheEvictError(error, cache, key);
                }
            });
        }
    }

    private final Map<SharedCache, Changes> changes = new HashMap<>();
    /** The changes that could not be sent, and whose error has not been reported yet. */
    private final Map<Changes, RuntimeException> failures = new HashMap<>();

    /** The parts that have not been rolled back. The last is the current one. */
    private final List<Part> parts = new ArrayList<>(List.of(new Part()));
    /** For each savepoint, the number of parts before it. */
    private final Map<Object, Integer> savepoints = new IdentityHashMap<>(0);

    private boolean ended;
    private boolean committed;

    /** Returns what the transaction has done to a key, or null if nothing. */
    synchronized Change find(KlatchCache cache, String key) {
        Changes ofCache = changes.get(cache.shared);
        return ofCache == null ? null : ofCache.find(key);
    }

    /** Returns false, and does nothing, if the transaction has ended. An asynchronous method may outlive it. */
    synchronized boolean add(KlatchCache cache, String key, Change change) {
        if (!ended) {
            changes.computeIfAbsent(cache.shared, ignored -> new Changes(cache))
                    .add(key, change, parts.get(parts.size() - 1));
        }
        return !ended;
    }

    /** Notes the eviction of all keys, unless the transaction has ended. */
    synchronized void clear(KlatchCache cache, Request request) {
        if (!ended) {
            var ofCache = new Changes(cache);
            ofCache.cleared = Change.evicted(request);
            changes.put(cache.shared, ofCache);
        }
    }

    synchronized boolean hasCleared(KlatchCache cache) {
        Changes ofCache = changes.get(cache.shared);
        return ofCache != null && ofCache.cleared != null;
    }

    synchronized boolean hasEnded() {
        return ended;
    }

    synchronized boolean hasCommitted() {
        return committed;
    }

    synchronized void setSavepoint(Object savepoint) {
        savepoints.put(savepoint, parts.size());
        parts.add(new Part());
    }

    /** Treats the changes since a savepoint as rolled back. One that is unknown was set before all changes. */
    synchronized void rollBackTo(Object savepoint) {
        if (ended) {
            return;
        }
        int kept = savepoints.getOrDefault(savepoint, 0);
        while (parts.size() > kept) {
            parts.remove(parts.size() - 1).isRolledBack = true;
        }
        parts.add(new Part());
    }

    /**
     * Sends the changes, and accepts no more. Another call does nothing. The future never fails: {@link #reportFailures}
     * has the errors.
     */
    CompletableFuture<Void> end(boolean commits) {
        List<Changes> unsent;
        synchronized (this) {
            if (!commits) {
                rollBackTo(null);
            }
            committed |= commits;
            ended = true;
            unsent = new ArrayList<>(changes.values());
            changes.clear();
        }
        return allOf(unsent.stream()
                .map(ofCache -> ofCache.send().exceptionally(error -> addFailure(ofCache, error)))
                .collect(Collectors.toList()));
    }

    private synchronized Void addFailure(Changes ofCache, Throwable error) {
        Throwable cause = error instanceof CompletionException ? error.getCause() : error;
        failures.put(
                ofCache, cause instanceof RuntimeException ? (RuntimeException) cause : new CompletionException(cause));
        return null;
    }

    /** Passes the errors of {@link #end} to the handler, and forgets them. Spring's default handler throws them. */
    void reportFailures(CacheErrorHandler handler) {
        Map<Changes, RuntimeException> unreported;
        synchronized (this) {
            unreported = new HashMap<>(failures);
            failures.clear();
        }
        unreported.forEach((ofCache, error) -> ofCache.report(error, handler));
    }

    private static CompletableFuture<Void> allOf(List<? extends CompletableFuture<?>> calls) {
        return CompletableFuture.allOf(calls.toArray(CompletableFuture[]::new));
    }
}
