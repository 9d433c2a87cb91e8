package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.cache.Write.Op;
import klatch.client.Sha256;
import klatch.client.TraceContext;

/**
 * One named cache. It is thread-safe, and no method blocks. No read fails because of klatch: in an outage, it misses.
 *
 * <p>A read takes an executor. Unless the read can end at once, the executor runs the load function and completes the
 * future, so that the application's code cannot hold up the threads that call the nodes.
 *
 * <p>If a write fails, its future has a KlatchException. Except after an add, this process then stops using the old
 * value, and invalidates the key in the background.
 */
public final class SharedCache {
    final Caches caches;
    final Entries entries;
    final Scopes scopes;
    /** The latest flight of each key that has one. */
    final Map<String, Flight> flights = new ConcurrentHashMap<>();

    private final String name;
    private final Codec codec;
    /** The fills in flight, by their key's scope. */
    private final Map<String, CompletableFuture<Void>> fills = new ConcurrentHashMap<>();

    private final AtomicBoolean warnedOfUnreadable = new AtomicBoolean();
    private final AtomicBoolean warnedOfSize = new AtomicBoolean();

    SharedCache(Caches caches, String name, long maxBytes, Codec codec) {
        this.caches = caches;
        this.name = name;
        this.codec = codec;
        scopes = new Scopes(caches.application, name);
        entries = new Entries(caches, name, maxBytes);
    }

    /** Returns the value of a key. On a miss, one caller in the cluster runs its load function, and the others wait. */
    public CompletableFuture<Object> get(
            Request request,
            String key,
            Supplier<? extends CompletableFuture<?>> load,
            Function<Object, Value> encode,
            Executor executor) {
        Check check = caches.checks.of(request);
        return after(check, executor, () -> {
            Lookup local = decode(entries.find(key, check));
            if (local.isHit()) {
                return completedFuture(local.value());
            }
            return new Miss(this, key, request, check, load, encode, executor).resolve();
        });
    }

    /** Returns the value of a key, or a miss. It waits for nobody's load, and nobody waits for the caller's. */
    public CompletableFuture<Lookup> peek(Request request, String key, Executor executor) {
        Check check = caches.checks.of(request);
        return after(check, executor, () -> {
            if (!check.hasSucceeded()) {
                return completedFuture(Lookup.FAILED);
            }
            Lookup local = decode(entries.find(key, check));
            if (local != Lookup.MISS) {
                return completedFuture(local);
            }
            return fetch(key, null, false).thenApplyAsync(fetched -> use(key, fetched), executor);
        });
    }

    private Lookup use(String key, Fetched fetched) {
        if (fetched == Fetched.FAILED) {
            return Lookup.FAILED;
        }
        Lookup found = decode(fetched.entry);
        if (found.isHit()) {
            entries.keep(key, fetched.entry);
        } else if (fetched.isPrivate) {
            return found.isUnreadable() ? Lookup.PRIVATE_UNREADABLE : Lookup.PRIVATE_MISS;
        }
        return found;
    }

    /**
     * Reads a value that the caller has not cached yet, as in a transaction. It is a miss if its key has been
     * invalidated after the check "since".
     */
    public CompletableFuture<Lookup> peekWithheld(
            Request request, String key, Value value, Check since, Executor executor) {
        Check check = caches.checks.of(request);
        return after(check, executor, () -> {
            Entry entry = newEntry(key, value, since.purges, since.epoch);
            boolean valid = check.hasSucceeded() && !value.isExpired() && entries.isValid(entry);
            return completedFuture(decode(valid ? entry : null));
        });
    }

    /** Misses without reading. The request still gets its check, which a {@link #set} after this miss needs. */
    public CompletableFuture<Lookup> skip(Request request, Executor executor) {
        Check check = caches.checks.of(request);
        return after(
                check, executor, () -> completedFuture(check.hasSucceeded() ? Lookup.PRIVATE_MISS : Lookup.FAILED));
    }

    private static <T> CompletableFuture<T> after(Check check, Executor executor, Supplier<CompletableFuture<T>> read) {
        return check.done.isDone() ? read.get() : check.done.thenComposeAsync(ignored -> read.get(), executor);
    }

    /**
     * Caches the result of a load, unless the key has been invalidated since the request's first check. "miss" is what
     * {@link #peek} has returned for that very key, or else {@link Lookup#PRIVATE_MISS}. The future never fails. It waits
     * briefly for the owner, so that the next request, on any server, usually finds the value.
     */
    public CompletableFuture<Void> fill(Request request, String key, Value value, Lookup miss) {
        Check since = request.firstCheck();
        Entry entry = newEntry(key, value, miss.isPrivate ? null : since.purges, since.epoch);
        entries.keep(key, entry);
        CompletableFuture<Void> sent = sendFill(key, value, since);
        if (!value.isTooLarge() && !miss.isUnreadable()) {
            // Several processes may have loaded unequal values. Each gets the one that the owner has kept.
            sent = sent.thenRun(() -> entries.drop(key, entry));
        }
        return miss == Lookup.FAILED ? completedFuture(null) : caches.calls.awaitBriefly(sent);
    }

    /** Reports the result of a load. Without a value, it tells the owner to let the waiting processes load. */
    CompletableFuture<Void> sendFill(String key, Value value, Check since) {
        Purges purges = caches.checks.purges;
        if (!since.hasSucceeded() || since.purges != purges) {
            return completedFuture(null);
        }
        Map<String, Object> body = header(purges, since);
        body.put("items", List.of(item(key, value)));
        CompletableFuture<Void> sent = caches.calls.fill(body);
        String scope = scopes.ofKey(key);
        CompletableFuture<Void> all = fills.merge(scope, sent, CompletableFuture::allOf);
        all.thenRun(() -> fills.remove(scope, all));
        return sent;
    }

    /** Waits for this process's fills of some keys. Otherwise an add could miss the value that has just been loaded. */
    CompletableFuture<Void> afterFills(List<String> keyScopes) {
        return CompletableFuture.allOf(
                keyScopes.stream().map(fills::get).filter(Objects::nonNull).toArray(CompletableFuture[]::new));
    }

    /** Notes that {@link #peek} has missed, so that the request's next {@link #set} of that key may be a load. */
    public void missed(Request request, String key, Lookup miss) {
        request.missed(scopesOf(key), miss == Lookup.FAILED);
    }

    /**
     * Stores a value. If the request has {@linkplain #missed missed} the key, the future never fails, and the key stays
     * empty if somebody else has deleted it meanwhile. The result is whether the value has been stored.
     */
    public CompletableFuture<Boolean> set(Request request, String key, Value value) {
        Check since = request.takeMiss(scopesOf(key));
        if (since == null) {
            return store(request, Op.SET, key, value, null);
        }
        if (!since.hasSucceeded()) {
            retryAsInvalidation(List.of(scopes.ofKey(key)));
            return completedFuture(false);
        }
        if (value.isTooLarge()) {
            warn(warnedOfSize, sizeError(value).getMessage());
        }
        return store(request, Op.SET_AFTER_MISS, key, value, since).exceptionally(error -> false);
    }

    /** Stores a value. It leaves the key empty instead if somebody has deleted or written it after a check. */
    public CompletableFuture<Boolean> put(Request request, String key, Value value, Check since) {
        return store(request, Op.PUT, key, value, since);
    }

    /** Stores a value unless the key has one, and reports whether it has done so. */
    public CompletableFuture<Boolean> add(Request request, String key, Value value) {
        if (value.isTooLarge()) {
            return CompletableFuture.failedFuture(sizeError(value));
        }
        request.locked();
        return store(request, Op.ADD, key, value, null);
    }

    private CompletableFuture<Boolean> store(Request request, Op op, String key, Value value, Check since) {
        if (value.isTooLarge()) {
            return delete(request, List.of(key))
                    .thenCompose(ignored -> CompletableFuture.failedFuture(sizeError(value)));
        }
        return new Write(this, request, op, since)
                .run(List.of(item(key, value)))
                .whenComplete((stored, error) -> forget(key));
    }

    /** Keeps later reads from a key's entry and flight. The write of a private value changes no epoch that could. */
    private void forget(String key) {
        entries.drop(key);
        flights.remove(key);
    }

    private IllegalArgumentException sizeError(Value value) {
        return new IllegalArgumentException("The cache \"" + name + "\" cannot store a value of " + value.bytes.length
                + " bytes. The limit is " + Value.MAX_BYTES);
    }

    /** Removes keys on all servers, and reports whether one of them had a value. */
    public CompletableFuture<Boolean> delete(Request request, List<String> keys) {
        return delete(request, Op.DELETE, keys);
    }

    /** Removes the keys whose value may have come from a load, and spares a lock that somebody has taken. */
    public CompletableFuture<Boolean> deleteLoaded(Request request, List<String> keys) {
        return delete(request, Op.DELETE_LOADED, keys);
    }

    /** Does what {@link #deleteLoaded} does, as part of a read. It waits and fails no more than a {@link #fill}. */
    public CompletableFuture<Void> deleteLoadedQuietly(Request request, List<String> keys) {
        return caches.calls.awaitBriefly(deleteLoaded(request, keys).handle((deleted, error) -> null));
    }

    private CompletableFuture<Boolean> delete(Request request, Op op, List<String> keys) {
        TraceContext trace = caches.tracing.current();
        CompletableFuture<Boolean> deleted = completedFuture(false);
        for (int start = 0; start < keys.size(); start += Write.MAX_ITEMS) {
            List<Map<String, Object>> items =
                    keys.subList(start, Math.min(start + Write.MAX_ITEMS, keys.size())).stream()
                            .map(key -> item(key, null))
                            .collect(Collectors.toList());
            deleted = deleted.thenCompose(earlier -> trace.call(() -> new Write(this, request, op, null))
                    .run(items)
                    .thenApply(latest -> earlier || latest));
        }
        return deleted.whenComplete((ignored, error) -> {
            keys.forEach(this::forget);
            if (error != null && keys.size() > Write.MAX_ITEMS) { // the later batches have not been sent
                retryAsInvalidation(keys.stream().map(scopes::ofKey).collect(Collectors.toList()));
            }
        });
    }

    /** Removes all keys on all servers. */
    public CompletableFuture<Void> invalidateAll(Request request) {
        List<String> all = List.of(scopes.all);
        return caches.invalidations.send(all).whenComplete((ignored, error) -> {
            if (error != null) {
                retryAsInvalidation(all);
            }
            caches.checks.expire();
            request.cleared(scopes.all);
        });
    }

    void retryAsInvalidation(List<String> failed) {
        caches.invalidations.retryLater(failed, scopes.all);
    }

    /** Returns the number of values in this process, of which some may be outdated. */
    public long localSize() {
        return entries.size();
    }

    /** Returns how many values this process has dropped for lack of space. */
    public long localEvictions() {
        return entries.evictions.sum();
    }

    /** Asks the key's owner. With "since", which may be null, the owner makes other processes wait for the load. */
    CompletableFuture<Fetched> fetch(String key, Check since, boolean wait) {
        Purges purges = caches.checks.purges;
        List<String> all = new ArrayList<>(scopesOf(key));
        Map<String, Object> body = header(purges, since);
        body.put("version", 2);
        body.put("keys", List.of(all.get(1)));
        return caches.calls
                .get(body, wait)
                .thenApply(item -> {
                    boolean isPrivate = Boolean.TRUE.equals(item.get("private"));
                    if (!"hit".equals(item.get("status"))) {
                        return new Fetched(null, "pending".equals(item.get("status")), isPrivate);
                    }
                    ((List<?>) item.getOrDefault("tags", List.of())).forEach(tag -> all.add((String) tag));
                    if (!entries.mayUse(all, purges)) {
                        return Fetched.FAILED;
                    }
                    // An integer, which only other clients store, has no bytes and so does not decode.
                    byte[] bytes = Base64.getDecoder().decode((String) item.getOrDefault("value", ""));
                    long epoch = ((Number) item.getOrDefault("epoch", 0)).longValue();
                    long millisLeft = ((Number) item.get("ttlMs")).longValue();
                    var entry = new Entry(bytes, all, isPrivate ? null : purges, epoch, millisLeft);
                    return new Fetched(entry, false, isPrivate);
                })
                .exceptionally(error -> Fetched.FAILED);
    }

    /** Returns an item of a fill or a put. The value may be null. If it is too large, the owner gets its digest. */
    private Map<String, Object> item(String key, Value value) {
        var item = new HashMap<String, Object>(Map.of("key", scopes.ofKey(key)));
        if (value != null) {
            byte[] bytes = value.isTooLarge() ? Sha256.of(value.bytes) : value.bytes;
            item.put(
                    value.isTooLarge() ? "digest" : "value", Base64.getEncoder().encodeToString(bytes));
            item.put("tags", value.alias == null ? List.of() : List.of(scopes.ofKey(value.alias)));
            item.put("ttlMs", value.millisLeft());
        }
        return item;
    }

    /** Returns the common fields of a get, a fill and a put. "since" may be null. */
    Map<String, Object> header(Purges purges, Check since) {
        Map<String, Object> body = purges.position();
        body.put("cache", name);
        if (since != null && since.purges == purges) {
            body.put("since", since.epoch);
        }
        return body;
    }

    Entry newEntry(String key, Value value, Purges purges, long epoch) {
        List<String> all =
                value.alias == null ? scopesOf(key) : List.of(scopes.all, scopes.ofKey(key), scopes.ofKey(value.alias));
        return new Entry(value.bytes, all, purges, epoch, value.millisLeft());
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
            warn(warnedOfUnreadable, "an unreadable value of the cache \"" + name + "\" is a miss: " + e);
            return Lookup.UNREADABLE;
        }
    }

    private void warn(AtomicBoolean warned, String message) {
        caches.log.write(warned.getAndSet(true) ? Level.DEBUG : Level.WARNING, "klatch: " + message, null);
    }
}
