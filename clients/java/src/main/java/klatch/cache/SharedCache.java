package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.client.Sha256;
import klatch.client.TraceContext;

/**
 * One named cache. It is thread-safe, and no method blocks. No read fails because of klatch: in an outage, it misses.
 *
 * <p>A read takes an executor. Unless the read can end at once, the executor runs the load function and completes the
 * future, so that the application's code cannot hold up the threads that call the nodes.
 */
public final class SharedCache {
    /** The nodes forget invalidations soon after this time. */
    private static final Duration MAX_TTL = Duration.ofDays(28);
    /** A larger value stays in this process, and its owner gets only a digest. */
    private static final int MAX_SHARED_BYTES = 128 << 10;

    final Caches caches;
    final Codec codec;
    final Entries entries;
    /** The latest flight of each key that has one. */
    final Map<String, Flight> flights = new ConcurrentHashMap<>();

    private final String name;
    private final long ttlMillis;
    private final Scopes scopes;
    private final AtomicBoolean warned = new AtomicBoolean();

    SharedCache(Caches caches, String name, Duration ttl, long maxBytes, Codec codec) {
        this.caches = caches;
        this.name = name;
        this.codec = codec;
        ttlMillis = Math.min(ttl.toMillis(), MAX_TTL.toMillis());
        scopes = new Scopes(caches.application, name);
        entries = new Entries(caches, name, maxBytes);
    }

    /** Returns the value of a key. On a miss, one caller in the cluster runs its load function, and the others wait. */
    public CompletableFuture<Object> get(
            Request request, String key, Supplier<? extends CompletableFuture<?>> load, Executor executor) {
        Check check = caches.checks.of(request);
        return after(check, executor, () -> {
            Lookup local = decode(entries.find(key, check));
            if (local.isHit()) {
                return completedFuture(local.value());
            }
            return new Miss(this, key, request, check, load, executor).resolve();
        });
    }

    /** Returns the value of a key, or a miss. It waits for nobody's load, and nobody waits for the caller's. */
    public CompletableFuture<Lookup> peek(Request request, String key, Executor executor) {
        Check check = caches.checks.of(request);
        return after(check, executor, () -> {
            Lookup local = decode(entries.find(key, check));
            if (local != Lookup.MISS || !check.hasSucceeded()) {
                return completedFuture(local);
            }
            return fetch(key, null, false)
                    .thenApplyAsync(
                            entry -> {
                                Lookup shared = decode(entry == Miss.PENDING ? null : entry);
                                if (shared.isHit()) {
                                    entries.keep(key, entry);
                                }
                                return shared;
                            },
                            executor);
        });
    }

    private static <T> CompletableFuture<T> after(Check check, Executor executor, Supplier<CompletableFuture<T>> read) {
        return check.done.isDone() ? read.get() : check.done.thenComposeAsync(ignored -> read.get(), executor);
    }

    /**
     * Stores what a request has loaded after {@link #peek} has returned "miss". The value is dropped if the key has
     * been invalidated since the request's first check. The future never fails.
     */
    public CompletableFuture<Void> putAfterMiss(Request request, String key, byte[] bytes, Lookup miss) {
        Check since = request.first;
        if (!since.hasSucceeded()) {
            return completedFuture(null);
        }
        if (miss == Lookup.UNREADABLE) {
            // Another build can read the owner's value. If this one replaced it, the two would evict each other.
            entries.keep(key, newEntry(key, bytes, since.purges, since.epoch));
            return completedFuture(null);
        }
        Map<String, Object> body = offer(key, bytes, since);
        body.put("afterMiss", true);
        return sendPut(request, key, bytes, since, body).exceptionally(error -> null);
    }

    /**
     * Invalidates a key, and stores its new value, unless somebody else has invalidated the key since the request's
     * check, or since "beforeChange", which is null or from {@link Caches#lastCheck}. It fails like an invalidation.
     */
    public CompletableFuture<Void> put(Request request, String key, byte[] bytes, Check beforeChange) {
        Check since = checkForPut(request, key);
        TraceContext trace = caches.tracing.current();
        return since.done.thenCompose(ignored -> trace.call(() -> {
            if (!since.hasSucceeded()) {
                return invalidate(request, List.of(key));
            }
            Map<String, Object> body = offer(key, bytes, since);
            if (beforeChange != null) {
                // After a reset, the epoch of an earlier check may be that of another store.
                long epoch = beforeChange.purges == since.purges ? beforeChange.epoch : 0;
                body.replace("since", Math.min(since.epoch, epoch));
            }
            return sendPut(request, key, bytes, since, body);
        }));
    }

    /** Returns the request's first check, unless the request's own invalidation or put has made that one outdated. */
    private Check checkForPut(Request request, String key) {
        if (request.first != null && !request.hasWritten(scopesOf(key))) {
            return request.first;
        }
        Check latest = request.latest;
        return latest != null && latest.serial > request.wroteAfter ? latest : caches.checks.of(request);
    }

    private CompletableFuture<Void> sendPut(
            Request request, String key, byte[] bytes, Check since, Map<String, Object> body) {
        List<String> scope = List.of(scopes.ofKey(key));
        return caches.calls
                .write("put", body)
                .thenApply(response -> (Number) Calls.itemOf(response).get("epoch"))
                .whenComplete((epoch, error) -> {
                    if (error != null) {
                        caches.invalidations.retryLater(scope, scopes.all);
                    }
                    boolean wasOnlyAFill = epoch != null && epoch.longValue() == since.epoch;
                    if (!wasOnlyAFill) {
                        request.wrote(scope, caches.checks.expire());
                    }
                    if (epoch != null) {
                        entries.keep(key, newEntry(key, bytes, since.purges, epoch.longValue()));
                    }
                })
                .thenApply(epoch -> null);
    }

    /**
     * Invalidates keys on all servers. If that fails, the future has a KlatchException. This process then stops using
     * the old values, and retries in the background.
     */
    public CompletableFuture<Void> invalidate(Request request, Collection<String> keys) {
        List<String> named = keys.stream().map(scopes::ofKey).collect(Collectors.toList());
        return caches.invalidations.invalidate(request, named, scopes.all);
    }

    /** Invalidates all keys, like {@link #invalidate}. */
    public CompletableFuture<Void> invalidateAll(Request request) {
        return caches.invalidations.invalidate(request, List.of(scopes.all), scopes.all);
    }

    /**
     * Asks the key's owner. The result is a valid entry, {@link Miss#PENDING}, or null if the caller has to load. With
     * "since", which may be null, the owner then makes other processes wait for that load.
     */
    CompletableFuture<Entry> fetch(String key, Check since, boolean wait) {
        Purges purges = caches.checks.purges;
        List<String> all = new ArrayList<>(scopesOf(key));
        Map<String, Object> body = header(purges, since);
        body.put("keys", List.of(all.get(1)));
        return caches.calls.get(body, wait).thenApply(item -> {
            if (!"hit".equals(item.get("status"))) {
                return "pending".equals(item.get("status")) ? Miss.PENDING : null;
            }
            ((List<?>) item.getOrDefault("tags", List.of())).forEach(tag -> all.add((String) tag));
            byte[] bytes = Base64.getDecoder().decode((String) item.get("value"));
            long epoch = ((Number) item.getOrDefault("epoch", 0)).longValue();
            long millisLeft = Math.min(((Number) item.get("ttlMs")).longValue(), ttlMillis);
            var entry = new Entry(bytes, all, purges, epoch, millisLeft);
            return entries.isValid(entry) ? entry : null;
        });
    }

    /** Returns the body of a fill or a put. Without bytes, it tells the owner to let the waiting processes load. */
    Map<String, Object> offer(String key, byte[] bytes, Check since) {
        Map<String, Object> item = Map.of("key", scopes.ofKey(key));
        if (bytes != null) {
            boolean isShared = bytes.length <= MAX_SHARED_BYTES;
            String encoded = Base64.getEncoder().encodeToString(isShared ? bytes : Sha256.of(bytes));
            item = Map.of("key", item.get("key"), isShared ? "value" : "digest", encoded, "ttlMs", ttlMillis);
        }
        Map<String, Object> body = header(caches.checks.purges, since);
        body.put("items", List.of(item));
        return body;
    }

    private Map<String, Object> header(Purges purges, Check since) {
        Map<String, Object> body = purges.position();
        body.put("cache", name);
        if (since != null && since.purges == purges) {
            body.put("since", since.epoch);
        }
        return body;
    }

    Entry newEntry(String key, byte[] bytes, Purges purges, long epoch) {
        return new Entry(bytes, scopesOf(key), purges, epoch, ttlMillis);
    }

    List<String> scopesOf(String key) {
        return List.of(scopes.all, scopes.ofKey(key));
    }

    /** Returns a new copy of an entry's value. The entry may be null. */
    Lookup decode(Entry entry) {
        if (entry == null) {
            return Lookup.MISS;
        }
        try {
            return new Lookup(codec.decode(entry.bytes));
        } catch (IOException e) {
            Level level = warned.getAndSet(true) ? Level.DEBUG : Level.WARNING;
            caches.log.write(level, "klatch: an unreadable value of the cache \"" + name + "\" is a miss: " + e, null);
            return Lookup.UNREADABLE;
        }
    }
}
