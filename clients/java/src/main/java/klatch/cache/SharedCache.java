package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.cache.Writes.Op;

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
        Check unsent = checkForGet(request, key);
        if (unsent != null) {
            return new Miss(this, key, request, unsent, load, encode, executor).resolve();
        }
        Check check = caches.checks.of(request);
        return after(request.ready(check), executor, () -> {
            Lookup local = decode(entries.find(key, check));
            if (local.isHit()) {
                return completedFuture(local.value());
            }
            return new Miss(this, key, request, check, load, encode, executor).resolve();
        });
    }

    /** Returns the value of a key, or a miss. It waits for nobody's load, and nobody waits for the caller's. */
    public CompletableFuture<Lookup> peek(Request request, String key, Executor executor) {
        Check unsent = checkForGet(request, key);
        if (unsent != null) {
            return fetch(key, unsent, executor);
        }
        Check check = caches.checks.of(request);
        return after(request.ready(check), executor, () -> {
            if (!check.hasSucceeded()) {
                return completedFuture(Lookup.FAILED);
            }
            Lookup local = decode(entries.find(key, check));
            return local == Lookup.MISS ? fetch(key, check, executor) : completedFuture(local);
        });
    }

    /** Returns the check that the get of a key has to carry, or null unless the read needs both. */
    private Check checkForGet(Request request, String key) {
        return caches.checks.covers(request) || entries.has(key) ? null : caches.checks.forGet(request);
    }

    private CompletableFuture<Lookup> fetch(String key, Check check, Executor executor) {
        return caches.gets
                .fetch(this, key, check, null, false)
                .thenApplyAsync(
                        fetched -> {
                            Lookup found = read(fetched);
                            if (found.isHit()) {
                                entries.keep(key, fetched.entry);
                            }
                            return found;
                        },
                        executor);
    }

    /** Decodes what an owner has returned. */
    Lookup read(Fetched fetched) {
        if (fetched == Fetched.FAILED) {
            return Lookup.FAILED;
        }
        Lookup found = decode(fetched.entry);
        if (found.isHit() || !fetched.isPrivate) {
            return found;
        }
        return found.isUnreadable() ? Lookup.PRIVATE_UNREADABLE : Lookup.PRIVATE_MISS;
    }

    /**
     * Reads a value that the caller has not cached yet, as in a transaction. It is a miss if its key has been
     * invalidated after the check "since".
     */
    public CompletableFuture<Lookup> peekWithheld(
            Request request, String key, Value value, Check since, Executor executor) {
        Check check = caches.checks.of(request);
        return after(request.ready(check), executor, () -> {
            Entry entry = newEntry(key, value, since.purges, since.epoch);
            boolean valid = check.hasSucceeded() && !value.isExpired() && entries.isValid(entry);
            return completedFuture(decode(valid ? entry : null));
        });
    }

    /** Misses without reading. The request still gets its check, which a {@link #set} after this miss needs. */
    public CompletableFuture<Lookup> skip(Request request, Executor executor) {
        Check check = caches.checks.of(request);
        return after(
                request.ready(check),
                executor,
                () -> completedFuture(check.hasSucceeded() ? Lookup.PRIVATE_MISS : Lookup.FAILED));
    }

    private static <T> CompletableFuture<T> after(
            CompletableFuture<Void> ready, Executor executor, Supplier<CompletableFuture<T>> read) {
        return ready.isDone() ? read.get() : ready.thenComposeAsync(ignored -> read.get(), executor);
    }

    /**
     * Caches the result of a load, unless the key has been invalidated since the request's first check. "miss" is what
     * {@link #peek} has returned for that very key. After a private miss, it does nothing. The future never fails. It waits
     * briefly for the owner, so that the next request, on any server, usually finds the value.
     */
    public CompletableFuture<Void> fill(Request request, String key, Value value, Lookup miss) {
        Check since = request.firstCheck();
        Entry entry = newEntry(key, value, miss.isPrivate ? null : since.purges, since.epoch);
        entries.keep(key, entry);
        return caches.calls.awaitBriefly(sendFill(key, value, entry, since, miss));
    }

    /**
     * Reports a load. The value and the entry are null if it has failed. If another process's load has ended first, this
     * one drops its entry, and so gets the owner's value next. It keeps the entry if it cannot decode that value, since it
     * would load at each read.
     */
    CompletableFuture<Void> sendFill(String key, Value value, Entry entry, Check since, Lookup miss) {
        if (miss.isPrivate) {
            return completedFuture(null); // a write without a purge may have overtaken the load
        }
        return caches.fills.send(this, key, value, since).thenAccept(conflicts -> {
            if (conflicts && entry != null && !miss.isUnreadable()) {
                entries.drop(key, entry);
            }
        });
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
            return invalidateInstead(key);
        }
        if (value.isTooLarge()) {
            warn(warnedOfSize, sizeError(value).getMessage());
            return delete(request, List.of(key)).handle((deleted, error) -> false);
        }
        return store(request, Op.SET_AFTER_MISS, key, value, since)
                .exceptionallyCompose(error -> invalidateInstead(key));
    }

    /** Ends a set after a miss that has failed. That proves no outage: perhaps only one node hangs. */
    private CompletableFuture<Boolean> invalidateInstead(String key) {
        return caches.invalidations.retryNow(scopes.ofKey(key), scopes.all).thenApply(ignored -> false);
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
        boolean mayBeLoad = since != null && !value.followsClear;
        return caches.writes
                .run(this, request, op, since, List.of(item(key, value, mayBeLoad)))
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
        if (keys.isEmpty()) {
            return completedFuture(false);
        }
        List<Item<Writes.Result>> items = keys.stream()
                .map(key -> new Item<Writes.Result>(scopes.ofKey(key)))
                .collect(Collectors.toList());
        return caches.writes
                .run(this, request, op, null, items)
                .whenComplete((ignored, error) -> keys.forEach(this::forget));
    }

    /** Removes all keys on all servers. */
    public CompletableFuture<Void> invalidateAll(Request request) {
        return invalidate(request, List.of(scopes.all), true);
    }

    /** Removes written values, each named by its {@link Value#tag}. It spares what has replaced one of them since. */
    public CompletableFuture<Void> revoke(Request request, List<String> tags) {
        return tags.isEmpty() ? completedFuture(null) : invalidate(request, tags, false);
    }

    CompletableFuture<Void> invalidate(Request request, List<String> purged, boolean clears) {
        int renewals = request.renewals();
        return caches.invalidations
                .send(purged)
                .whenComplete((check, error) -> {
                    if (error != null) {
                        retryAsInvalidation(purged);
                        caches.checks.expire();
                    }
                    if (clears) {
                        request.cleared(scopes.all, check, renewals);
                    } else {
                        request.wrote(scopes.all, List.of(), check, renewals);
                    }
                })
                .thenApply(check -> null);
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

    /** Returns an item of a fill or a put. The value may be null. */
    <R> Item<R> item(String key, Value value, boolean mayBeLoad) {
        return new Item<>(scopes.ofKey(key), value, value == null ? List.of() : tagsOf(value, mayBeLoad));
    }

    private List<String> tagsOf(Value value, boolean mayBeLoad) {
        var tags = new ArrayList<String>(2);
        value.aliases.forEach(alias -> tags.add(scopes.ofKey(alias)));
        if (mayBeLoad) {
            tags.add(scopes.loaded);
        }
        if (value.tag != null) {
            tags.add(value.tag);
        }
        return tags;
    }

    /** Returns the common fields of a get, a fill and a put. "since" may be null. */
    Map<String, Object> header(Purges purges, Check since) {
        Map<String, Object> body = purges.position();
        body.put("cache", name);
        if (since != null && since.isIn(purges)) {
            body.put("since", since.epoch);
        }
        return body;
    }

    Entry newEntry(String key, Value value, Purges purges, long epoch) {
        return new Entry(value.bytes, scopesOf(key, value, true), purges, epoch, value.millisLeft());
    }

    List<String> scopesOf(String key, Value value, boolean mayBeLoad) {
        var all = new ArrayList<>(scopesOf(key));
        all.addAll(tagsOf(value, mayBeLoad));
        return List.copyOf(all);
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
