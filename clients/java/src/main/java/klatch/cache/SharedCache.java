package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.cache.Request.Missed;
import klatch.cache.Writes.Op;
import klatch.cache.Writes.Origin;
import klatch.client.KlatchException;
import klatch.client.TraceContext;

/**
 * One named cache. It is thread-safe, and no method blocks. In an outage, only {@link #find} and the writes fail.
 *
 * <p>A read takes an executor. Unless the read can end at once, the executor runs the load function and completes the
 * future, so that the application's code cannot hold up the threads that call the nodes.
 *
 * <p>If a write fails, its future has a KlatchException. Except after an add, this process then stops using the old
 * value, and invalidates the key in the background.
 */
public final class SharedCache {
    /** How often a read is sent to a node that does not know this process's position. */
    private static final int MAX_ROUNDS = 5;

    final Caches caches;
    final Entries entries;
    final Scopes scopes;
    /** The latest flight of each key that has one. */
    final Map<String, Flight> flights = new ConcurrentHashMap<>();

    private final String name;
    private final Codec codec;

    private final AtomicBoolean warnedOfUnreadable = new AtomicBoolean();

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
            Lookup local = open(request, entries.find(key, check));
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
            return fetch(request, key, unsent, executor);
        }
        Check check = caches.checks.of(request);
        return after(request.ready(check), executor, () -> {
            if (!check.hasSucceeded()) {
                return completedFuture(Lookup.FAILED);
            }
            Lookup local = open(request, entries.find(key, check));
            return local == Lookup.MISS ? fetch(request, key, check, executor) : completedFuture(local);
        });
    }

    /**
     * Like {@link #peek}, for a read that has no fallback. If no node responds, it waits for the client's timeout, and
     * then fails with KlatchException.
     */
    public CompletableFuture<Lookup> find(Request request, String key, Executor executor) {
        return peek(request, key, executor).thenCompose(found -> insist(request, key, found, 0, executor));
    }

    private CompletableFuture<Lookup> insist(Request request, String key, Lookup found, int round, Executor executor) {
        if (found.isHit() || (found.purges != null && found.purges == caches.checks.purges)) {
            return completedFuture(found);
        }
        if (round == MAX_ROUNDS) {
            return CompletableFuture.failedFuture(
                    new KlatchException(503, "The cache's nodes keep changing, or are older than this client", null));
        }
        TraceContext trace = caches.tracing.current();
        return caches.invalidations
                .retryAll()
                // After the first round, a node has responded, but does not know this process's position.
                .thenCompose(ignored -> round == 0 ? completedFuture(null) : caches.checks.fresh())
                .thenCompose(ignored -> trace.call(() -> caches.gets.insist(this, key)))
                .whenCompleteAsync((fetched, error) -> {}, executor)
                .thenCompose(fetched -> insist(request, key, keep(request, key, fetched), round + 1, executor));
    }

    /** Returns the check that the get of a key has to carry, or null unless the read needs both. */
    private Check checkForGet(Request request, String key) {
        return caches.checks.covers(request) || entries.has(key) ? null : caches.checks.forGet(request);
    }

    private CompletableFuture<Lookup> fetch(Request request, String key, Check check, Executor executor) {
        return caches.gets
                .fetch(this, key, check, null, false)
                .thenApplyAsync(fetched -> keep(request, key, fetched), executor);
    }

    /** Like {@link #read}, but also keeps a hit. */
    private Lookup keep(Request request, String key, Fetched fetched) {
        Lookup found = read(request, fetched);
        if (found.isHit()) {
            entries.keep(key, fetched.entry);
        }
        return found;
    }

    /** Decodes what an owner has returned. */
    Lookup read(Request request, Fetched fetched) {
        if (fetched == Fetched.FAILED) {
            return Lookup.FAILED;
        }
        Lookup found = open(request, fetched.entry);
        return found.isHit() ? found : found.of(fetched);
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
            return completedFuture(open(request, valid ? entry : null));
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
        request.addRead(entry.scopes);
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
        request.missed(scopesOf(key), miss);
    }

    /**
     * Stores a value. If the request has {@linkplain #missed missed} the key, it stays empty if somebody else has deleted
     * it meanwhile. The result is whether the value has been stored.
     */
    public CompletableFuture<Boolean> set(Request request, String key, Value value) {
        Missed missed = request.takeMiss(scopesOf(key));
        return missed == null
                ? store(request, Op.SET, key, value, Origin.NONE, null)
                : setAfterMiss(request, Op.SET_AFTER_MISS, key, value, missed);
    }

    /** Like {@link #set}, but after a miss, it neither fails nor waits in an outage. */
    public CompletableFuture<Boolean> setQuietly(Request request, String key, Value value) {
        Missed missed = request.takeMiss(scopesOf(key));
        if (missed == null || value.isTooLarge()) {
            return store(request, Op.SET, key, value, Origin.NONE, null);
        }
        if (!missed.since().hasSucceeded()) {
            caches.invalidations.retryLater(List.of(scopes.ofKey(key)), scopes.all, Map.of());
            return invalidateInstead(key);
        }
        return setAfterMiss(request, Op.QUIET_SET, key, value, missed)
                .exceptionallyCompose(error -> invalidateInstead(key));
    }

    /** Lets the owner disregard the deletions before the miss, unless they concern what the request has read. */
    private CompletableFuture<Boolean> setAfterMiss(Request request, Op op, String key, Value value, Missed missed) {
        Check since = missed.since();
        Lookup miss = missed.lookup();
        if (miss.purges != null && !since.isIn(miss.purges)) {
            return store(request, op, key, value, new Origin(miss.purges, null, List.of()), miss.epoch);
        }
        Optional<List<String>> read =
                miss.purges != null && miss.epoch > since.epoch ? request.read() : Optional.empty();
        return read.isPresent()
                ? store(request, op, key, value, new Origin(miss.purges, since.epoch, read.get()), miss.epoch)
                : store(request, op, key, value, Origin.of(since), null);
    }

    /** Ends a set after a miss that has failed. That proves no outage: perhaps only one node hangs. */
    private CompletableFuture<Boolean> invalidateInstead(String key) {
        return caches.invalidations.retryNow(scopes.ofKey(key), scopes.all).thenApply(ignored -> false);
    }

    /** Stores a value. It leaves the key empty instead if somebody has deleted or written it after a check. */
    public CompletableFuture<Boolean> put(Request request, String key, Value value, Check since) {
        return store(request, Op.PUT, key, value, Origin.of(since), null);
    }

    /** Stores a value unless the key has one, and reports whether it has done so. */
    public CompletableFuture<Boolean> add(Request request, String key, Value value) {
        if (value.isTooLarge()) {
            return CompletableFuture.failedFuture(sizeError(value));
        }
        request.locked();
        return store(request, Op.ADD, key, value, Origin.NONE, null);
    }

    private CompletableFuture<Boolean> store(
            Request request, Op op, String key, Value value, Origin origin, Long missed) {
        if (value.isTooLarge()) {
            return delete(request, List.of(key))
                    .thenCompose(ignored -> CompletableFuture.failedFuture(sizeError(value)));
        }
        Item<Writes.Result> item = item(key, value, op != Op.SET && op != Op.ADD && !value.followsClear);
        item.missed = missed;
        return caches.writes.run(this, request, op, origin, List.of(item)).whenComplete((stored, error) -> {
            forget(key);
            if (op != Op.ADD && Boolean.FALSE.equals(stored)) {
                request.addRead(List.of(item.scope)); // it may be an old load, whose parts the next one uses again
            }
        });
    }

    /** Keeps later reads from a key's entry and flight. The write of a private value changes no epoch that could. */
    private void forget(String key) {
        entries.drop(key);
        flights.remove(key);
    }

    private IllegalArgumentException sizeError(Value value) {
        return new IllegalArgumentException("The cache \"" + name + "\" cannot store a value of " + value.bytes.length
                + " bytes. The limit is 8 MiB");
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
                .run(this, request, op, Origin.NONE, items)
                .whenComplete((ignored, error) -> keys.forEach(this::forget));
    }

    /** Removes all keys on all servers. */
    public CompletableFuture<Void> invalidateAll(Request request) {
        return invalidate(request, List.of(scopes.all));
    }

    CompletableFuture<Void> invalidate(Request request, List<String> purged) {
        int renewals = request.renewals();
        return caches.invalidations
                .send(purged, Map.of())
                .whenComplete((check, error) -> {
                    if (error != null) {
                        caches.invalidations.retryLater(purged, scopes.all, Map.of());
                        caches.checks.expire();
                    }
                    request.cleared(scopes.all, check, renewals);
                })
                .thenApply(check -> null);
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
        return tags;
    }

    /** Returns the common fields of a get, a fill and a put. "since" may be null. */
    Map<String, Object> header(Purges purges, Check since) {
        Map<String, Object> body = purges == null ? new HashMap<>() : purges.position();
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

    /** Returns a new copy of an entry's value for a request. The entry may be null. */
    Lookup open(Request request, Entry entry) {
        if (entry == null) {
            return Lookup.MISS;
        }
        request.addRead(entry.scopes);
        try {
            return new Lookup(codec.decode(entry.bytes));
        } catch (IOException e) {
            Level level = warnedOfUnreadable.getAndSet(true) ? Level.DEBUG : Level.WARNING;
            caches.log.write(level, "klatch: an unreadable value of the cache \"" + name + "\" is a miss: " + e, null);
            return Lookup.UNREADABLE;
        }
    }
}
