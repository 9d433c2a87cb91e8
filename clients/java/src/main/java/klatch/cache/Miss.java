package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.TraceContext;

/**
 * One {@link SharedCache#get} that has found no value in this process. It waits for another request's {@link Flight},
 * or starts its own.
 */
final class Miss {
    /** The least time between two gets of a pending key. */
    private static final long POLL_MILLIS = 100;
    /** How many of an error's causes are examined. They may form a cycle. */
    private static final int MAX_CAUSES = 32;

    private final SharedCache cache;
    private final String key;
    private final Request request;
    /** The request's latest check. */
    private final Check check;
    /** The request's first check. What it loads is no newer than that. */
    private final Check since;

    private final Supplier<? extends CompletableFuture<?>> load;
    private final Function<Object, Value> encode;
    private final Executor executor;
    /** The request's trace, for the steps that run on other threads. */
    private final TraceContext trace;

    Miss(
            SharedCache cache,
            String key,
            Request request,
            Check check,
            Supplier<? extends CompletableFuture<?>> load,
            Function<Object, Value> encode,
            Executor executor) {
        this.cache = cache;
        this.key = key;
        this.check = check;
        this.request = request;
        since = request.first;
        this.load = load;
        this.encode = encode;
        this.executor = executor;
        trace = cache.caches.tracing.current();
    }

    /** Returns the value. If the check is not done, it is a result of {@link Checks#forGet}. */
    CompletableFuture<Object> resolve() {
        // The last step moves to the executor whether the read has succeeded or failed.
        return (check.done.isDone() ? find() : findWithCheck()).whenCompleteAsync((value, error) -> {}, executor);
    }

    private CompletableFuture<Object> find() {
        Entry unkept = request.findUnkept(cache.scopesOf(key), check);
        return unkept != null ? use(unkept) : attempt(true);
    }

    /** Lets the get carry the check, unless the request can wait for another one's flight instead. */
    private CompletableFuture<Object> findWithCheck() {
        var own = new Flight(since, null);
        return cache.flights.putIfAbsent(key, own) == null
                ? fly(own)
                : cache.caches.checks.sendAlone(check).thenCompose(ignored -> attempt(true));
    }

    /** Joins or starts a flight. It may run on any thread, so it leaves the application's code to the executor. */
    private CompletableFuture<Object> attempt(boolean isFirst) {
        Flight current = cache.flights.get(key);
        if (current != null && isWorthJoining(current, isFirst)) {
            return current.await(since, cache.caches.calls).thenCompose(ignored -> afterWaiting(current));
        }
        Entry entry = cache.entries.find(key, check); // a flight may have ended a moment ago
        if (entry != null) {
            return use(entry);
        }
        var own = new Flight(since, current);
        boolean started = current == null
                ? cache.flights.putIfAbsent(key, own) == null
                : cache.flights.replace(key, current, own);
        if (!started) {
            return attempt(isFirst);
        }
        return fly(own);
    }

    private CompletableFuture<Object> fly(Flight own) {
        boolean hasFailed = check.done.isDone() && !check.hasSucceeded();
        return (hasFailed ? load(own, Lookup.FAILED) : fetch(own, false)).whenComplete((value, error) -> {
            if (error != null) {
                own.canceled |= isCancellation(error);
                own.error = error;
                end(own, null, false);
            }
        });
    }

    /**
     * Decides whether the request waits for another one's flight. A flight that began before an invalidation may
     * deliver a result that the request cannot accept. The request takes that risk only once, and not if it already
     * knows of the invalidation and could load a value that is worth keeping.
     */
    private boolean isWorthJoining(Flight flight, boolean isFirst) {
        if (flight.isOverdue()) {
            return false;
        }
        return flight.satisfies(since, check) || (isFirst && (mayBeValid(flight.since) || !mayBeValid(since)));
    }

    /** Reports whether the result of a load could still be valid, given the first check of its request. */
    private boolean mayBeValid(Check first) {
        return !first.done.isDone()
                || cache.entries.isValid(new Entry(null, cache.scopesOf(key), first.purges, first.epoch, 0));
    }

    private CompletableFuture<Object> afterWaiting(Flight flight) {
        if (flight.isPrivateHit) {
            return fly(new Flight(since, null)); // nobody can find this flight, so all waiters ask at once
        }
        Entry entry = flight.entry;
        if (entry != null
                && (flight.satisfies(since, check) || (check.hasSucceeded() && cache.entries.isValid(entry)))) {
            cache.entries.hits.incrementAndGet();
            return use(entry);
        }
        if (flight.error != null && !flight.canceled && flight.satisfies(since, check)) {
            return CompletableFuture.failedFuture(flight.error);
        }
        entry = cache.entries.find(key, check);
        return entry != null ? use(entry) : attempt(false);
    }

    /** Decodes another request's result. Even that can fail, if a serialization filter rejects the value's class. */
    private CompletableFuture<Object> use(Entry entry) {
        return CompletableFuture.supplyAsync(() -> cache.open(request, entry), executor)
                .thenCompose(found -> found.isHit() ? completedFuture(found.value()) : runLoad(load));
    }

    /**
     * Asks the owner until it has the value, or tells this request to load it. The first get does not wait at the node,
     * so that it can share a call with other keys, and so that a hung node is noticed within a second.
     */
    private CompletableFuture<Object> fetch(Flight flight, boolean wait) {
        CompletableFuture<Void> pause = wait ? cache.caches.calls.delay(POLL_MILLIS) : completedFuture(null);
        return trace.call(() -> cache.caches.gets.fetch(cache, key, check, since, wait))
                .thenComposeAsync(
                        fetched -> {
                            if (fetched.isPending) {
                                return pause.thenCompose(ignored -> fetch(flight, true));
                            }
                            Lookup shared = cache.read(request, fetched);
                            if (!shared.isHit()) {
                                return load(flight, shared);
                            }
                            flight.isPrivateHit = fetched.isPrivate;
                            end(flight, fetched.entry, cache.entries.keep(key, fetched.entry));
                            return completedFuture(shared.value());
                        },
                        executor);
    }

    /** Runs the load function, and reports the result to the owner and to the waiting requests. */
    private CompletableFuture<Object> load(Flight flight, Lookup miss) {
        return runLoad(() -> startLoad(flight))
                .thenApply(loaded -> {
                    Value value = encode.apply(loaded);
                    Entry entry = cache.newEntry(key, value, miss.isPrivate ? null : since.purges, since.epoch);
                    boolean kept = cache.entries.keep(key, entry);
                    request.addRead(entry.scopes);
                    trace.run(() -> cache.sendFill(key, value, entry, since, miss));
                    end(flight, entry, kept);
                    return loaded;
                })
                .whenComplete((loaded, error) -> {
                    if (error != null) {
                        trace.run(() -> cache.sendFill(key, null, null, since, miss));
                    }
                });
    }

    private CompletableFuture<?> startLoad(Flight flight) {
        try {
            return load.get();
        } finally {
            // A JDBC driver may report an interrupt as an ordinary SQLException, and only leave the thread's flag set.
            flight.canceled = Thread.currentThread().isInterrupted();
        }
    }

    private static boolean isCancellation(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
                .limit(MAX_CAUSES)
                .anyMatch(cause -> cause instanceof InterruptedException || cause instanceof CancellationException);
    }

    private CompletableFuture<Object> runLoad(Supplier<? extends CompletableFuture<?>> start) {
        return CompletableFuture.supplyAsync(start, executor).thenCompose(loading -> loading.thenApply(value -> value));
    }

    /** Ends the request's own flight. The entry is null if it has failed. */
    private void end(Flight flight, Entry entry, boolean kept) {
        flight.entry = entry;
        if (entry != null && !kept && entry.purges != null) {
            request.addUnkept(entry, check);
        }
        cache.flights.remove(key, flight);
        flight.wake();
        Flight successor = cache.flights.get(key);
        if (kept && successor != null) {
            successor.wake(); // the requests that have given up on this flight can use its value after all
        }
    }
}
