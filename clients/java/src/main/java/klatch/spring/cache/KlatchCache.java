package klatch.spring.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import klatch.cache.Blocking;
import klatch.cache.Lookup;
import klatch.cache.Request;
import klatch.cache.SharedCache;
import klatch.cache.Value;
import klatch.client.KlatchException;
import klatch.spring.cache.Transaction.Change;
import org.springframework.cache.Cache;
import org.springframework.cache.support.SimpleValueWrapper;

/** Spring's interface to a {@link SharedCache}. The methods "retrieve" implement those of Spring 6.1 and later. */
final class KlatchCache implements Cache {
    /** How often putIfAbsent tries again if the key has had a value for its add, but none for its get. */
    private static final int MAX_ADDS = 64;

    final SharedCache shared;
    final Statistics statistics;

    private final String name;
    private final Encoder encoder;
    private final Callers callers;
    private final boolean ignoresErrors;
    /** The call of a method during which this object was handed out, or null. */
    private final Caller call;
    /** Whether Spring's interceptor has got this object, and not the method's body. */
    private final boolean isForInterceptor;

    KlatchCache(String name, SharedCache shared, Encoder encoder, Callers callers, boolean ignoresErrors) {
        this.name = name;
        this.shared = shared;
        this.encoder = encoder;
        this.callers = callers;
        this.ignoresErrors = ignoresErrors;
        statistics = new Statistics();
        call = null;
        isForInterceptor = false;
    }

    /** Creates the view of a cache for the call that is running on this thread. */
    KlatchCache(KlatchCache cache, Caller call) {
        name = cache.name;
        shared = cache.shared;
        encoder = cache.encoder;
        callers = cache.callers;
        ignoresErrors = cache.ignoresErrors;
        statistics = cache.statistics;
        this.call = call;
        isForInterceptor = call.annotations.isIntercepting();
    }

    @Override
    public String getName() {
        return name;
    }

    @Override
    public Object getNativeCache() {
        return shared;
    }

    @Override
    public ValueWrapper get(Object key) {
        String text = Keys.textOf(key);
        Caller caller = reader();
        return Blocking.run(executor -> find(caller, caller.annotations.isIntercepting(), key, text, executor));
    }

    public CompletableFuture<?> retrieve(Object key) {
        String text = Keys.textOf(key);
        Caller caller = reader();
        boolean byAnnotation = caller.annotations.isIntercepting();
        return caller.whenSubscribed(() -> find(caller, byAnnotation, key, text, callers.executor()));
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> T get(Object key, Class<T> type) {
        ValueWrapper found = get(key);
        Object value = found == null ? null : found.get();
        if (value != null && type != null && !type.isInstance(value)) {
            throw new IllegalStateException("The cached " + value.getClass().getName() + " is no " + type.getName());
        }
        return (T) value;
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> T get(Object key, Callable<T> loader) {
        Supplier<CompletableFuture<T>> load = () -> completedFuture(load(key, loader));
        return (T) Blocking.run(executor -> findOrLoad(loader(), key, Keys.textOf(key), load, executor));
    }

    static <T> T load(Object key, Callable<T> loader) {
        try {
            return loader.call();
        } catch (Exception e) {
            throw new ValueRetrievalException(key, loader, e);
        }
    }

    @SuppressWarnings("unchecked")
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        String text = Keys.textOf(key);
        Caller caller = loader();
        return (CompletableFuture<T>)
                caller.whenSubscribed(() -> findOrLoad(caller, key, text, loader, callers.executor()));
    }

    /** The future has null after a miss. */
    private CompletableFuture<ValueWrapper> find(
            Caller caller, boolean byAnnotation, Object key, String text, Executor executor) {
        var read = new Read(caller, text, byAnnotation || ignoresErrors, executor);
        return read.in(callers.transactionOf(caller), key).thenApply(found -> {
            if (found.isHit()) {
                statistics.hits.increment();
                return new SimpleValueWrapper(found.value());
            }
            statistics.misses.increment();
            if (byAnnotation) {
                caller.annotations.missed(shared, text, found);
            } else {
                shared.missed(caller.request, text, found);
            }
            return null;
        });
    }

    private CompletableFuture<Object> findOrLoad(
            Caller caller,
            Object key,
            String text,
            Supplier<? extends CompletableFuture<?>> loader,
            Executor executor) {
        var load = new Load(caller, text, loader);
        if (caller.loads.contains(shared, text)) {
            return load.get(); // the outer load of this key caches its result
        }
        Transaction transaction = callers.transactionOf(caller);
        if (transaction == null || transaction.hasEnded()) {
            return load.countHit(afterWrites(
                    caller,
                    executor,
                    () -> shared.get(caller.request, text, load, value -> encode(key, value, true), executor)));
        }
        // The load may read rows that are not committed, so nobody else may get its result yet, or wait for it.
        return load.countHit(new Read(caller, text, true, executor)
                .in(transaction, key)
                .thenCompose(found -> {
                    if (found.isHit()) {
                        return completedFuture(found.value());
                    }
                    return load.get().thenApply(value -> {
                        transaction.add(this, text, Change.loaded(caller.request, encode(key, value, true), found));
                        return value;
                    });
                }));
    }

    /** Runs a load function as its caller, on whichever thread. */
    private final class Load implements Supplier<CompletableFuture<Object>> {
        private final Caller caller;
        private final String key;
        private final Supplier<? extends CompletableFuture<?>> loader;
        private volatile boolean hasRun;

        Load(Caller caller, String key, Supplier<? extends CompletableFuture<?>> loader) {
            this.caller = caller;
            this.key = key;
            this.loader = loader;
        }

        @Override
        public CompletableFuture<Object> get() {
            hasRun = true;
            statistics.misses.increment();
            caller.loads = caller.loads.with(shared, key);
            Caller previous = callers.swap(caller);
            try {
                return loader.get().thenApply(value -> value);
            } finally {
                callers.swap(previous);
            }
        }

        CompletableFuture<Object> countHit(CompletableFuture<Object> read) {
            return read.thenApply(value -> {
                if (!hasRun) {
                    statistics.hits.increment();
                }
                return value;
            });
        }
    }

    /** One read that waits for nobody's load. */
    private final class Read {
        private final Caller caller;
        private final String text;
        /** Whether it misses in an outage, instead of failing. */
        private final boolean isQuiet;

        private final Executor executor;

        Read(Caller caller, String text, boolean isQuiet, Executor executor) {
            this.caller = caller;
            this.text = text;
            this.isQuiet = isQuiet;
            this.executor = executor;
        }

        /** Reads the key as a transaction sees it. The transaction may be null. */
        CompletableFuture<Lookup> in(Transaction transaction, Object key) {
            return afterWrites(caller, executor, () -> {
                Change change = transaction == null ? null : transaction.find(KlatchCache.this, text);
                if (change == null && transaction != null && hasChangedAlias(transaction, key)) {
                    change = Change.evicted(caller.request);
                }
                return change == null ? fromCache() : after(change);
            });
        }

        private boolean hasChangedAlias(Transaction transaction, Object key) {
            return Keys.aliasesOf(key).stream()
                    .map(alias -> transaction.find(KlatchCache.this, alias))
                    .anyMatch(change -> change != null && change.miss == null);
        }

        private CompletableFuture<Lookup> after(Change change) {
            boolean isReadable = change.since != null && (change.miss == null || !change.miss.isPrivate);
            CompletableFuture<Lookup> own = isReadable
                    ? shared.peekWithheld(caller.request, text, change.value, change.since, executor)
                    : completedFuture(Lookup.MISS);
            return own.thenCompose(found -> {
                if (found.isHit()) {
                    return own;
                }
                // The cache may have the old row, which another request has loaded since the transaction's eviction.
                return change.hidesCache() ? shared.skip(caller.request, executor) : fromCache();
            });
        }

        private CompletableFuture<Lookup> fromCache() {
            return isQuiet ? shared.peek(caller.request, text, executor) : shared.find(caller.request, text, executor);
        }
    }

    private static <T> CompletableFuture<T> afterWrites(
            Caller caller, Executor executor, Supplier<CompletableFuture<T>> read) {
        CompletableFuture<Void> writes = caller.afterWrites();
        return writes.isDone() ? read.get() : writes.thenComposeAsync(ignored -> read.get(), executor);
    }

    private Value encode(Object key, Object value, boolean isLoad) {
        Value encoded = encoder.encode(name, key, value, isLoad);
        statistics.puts.increment();
        return encoded;
    }

    @Override
    public void put(Object key, Object object) {
        String text = Keys.textOf(key);
        Caller annotated = annotatedCall(text);
        Lookup miss = annotated == null ? null : annotated.annotations.takeMiss(shared, text);
        Value value = encode(key, object, miss != null);
        if (annotated == null) {
            set(writer(), text, value);
        } else if (miss != null) {
            fill(annotated, text, value, miss);
        } else {
            cachePut(annotated, text, value);
        }
    }

    /** Reports whether a put of this key would provably be that of {@code @Cacheable}. */
    boolean isFill(Object key) {
        Caller annotated = annotatedCall(Keys.textOf(key));
        return annotated != null && annotated.annotations.beforeChange == null;
    }

    /** Stores a hand-written put. */
    private void set(Caller caller, String key, Value given) {
        Request request = caller.request;
        Transaction transaction = callers.transactionOf(caller);
        Value value = transaction != null && transaction.hasCleared(this) ? given.afterClear() : given;
        var stored = new CompletableFuture<Boolean>();
        note(caller, key, Change.written(request, stored));
        caller.write(() -> (ignoresErrors ? shared.setQuietly(request, key, value) : shared.set(request, key, value))
                .whenComplete((result, error) -> stored.complete(error == null && result)));
    }

    /** Stores the result of {@code @Cacheable}. */
    private void fill(Caller caller, String key, Value value, Lookup miss) {
        Transaction transaction = callers.transactionOf(caller);
        boolean withheld =
                transaction != null && transaction.add(this, key, Change.loaded(caller.request, value, miss));
        // If the method has outlived a rollback, its value may come from the rows that were rolled back.
        if (!withheld && (transaction == null || transaction.hasCommitted())) {
            caller.write(() -> shared.fill(caller.request, key, value, miss));
        }
    }

    /** Stores the result of {@code @CachePut}. */
    private void cachePut(Caller caller, String key, Value value) {
        Request request = caller.request;
        Transaction transaction = callers.transactionOf(caller);
        Change change = value.isTooLarge() ? Change.evicted(request) : Change.put(request, value);
        boolean withheld = transaction != null && transaction.add(this, key, change);
        if (transaction == null || transaction.hasCommitted() || value.isTooLarge()) {
            caller.repeatInLaterTransaction(later -> later.add(this, key, Change.evicted(request)));
            caller.write(() -> shared.put(request, key, value, caller.annotations.beforeChange));
        } else if (withheld) {
            caller.write(() -> shared.delete(request, List.of(key))
                    .thenCompose(ignored -> callers.caches.check(request))
                    .thenAccept(check -> change.since = transaction.hasEnded() ? null : check));
        } else {
            caller.write(() -> shared.delete(request, List.of(key))); // the method has outlived a rollback
        }
    }

    /** Tells the caller's transaction about a write that takes effect at once. */
    private void note(Caller caller, String key, Change change) {
        Transaction transaction = callers.transactionOf(caller);
        if (transaction != null) {
            transaction.add(this, key, change);
        }
        caller.repeatInLaterTransaction(later -> later.add(this, key, change));
    }

    @Override
    public ValueWrapper putIfAbsent(Object key, Object object) {
        String text = Keys.textOf(key);
        Caller caller = reader();
        Value value = encoder.encode(name, key, object, false);
        caller.afterWrites().join();
        for (int adds = 0; adds < MAX_ADDS; adds++) {
            if (Blocking.join(shared.add(caller.request, text, value))) {
                statistics.puts.increment();
                note(caller, text, Change.written(caller.request, completedFuture(true)));
                return null;
            }
            Lookup found = Blocking.run(executor -> shared.find(caller.request, text, executor));
            if (found.isHit()) {
                return new SimpleValueWrapper(found.value());
            }
            if (found.isUnreadable()) {
                throw unreadable(name, null);
            }
        }
        throw new KlatchException(503, "putIfAbsent cannot read a value of the cache \"" + name + "\"", null);
    }

    static IllegalStateException unreadable(String name, Exception cause) {
        return new IllegalStateException(
                "putIfAbsent has found a value that cannot be deserialized in the cache \"" + name + "\"", cause);
    }

    @Override
    public void evict(Object key) {
        Caller caller = writer();
        List<String> texts = noteEviction(caller, key);
        caller.write(() -> shared.delete(caller.request, texts));
    }

    @Override
    public boolean evictIfPresent(Object key) {
        if (annotatedCall(Keys.textOf(key)) != null) {
            evict(key); // beforeInvocation needs no result, so an asynchronous method need not block for it
            return false;
        }
        Caller caller = reader();
        caller.afterWrites().join();
        return Blocking.join(shared.delete(caller.request, noteEviction(caller, key)));
    }

    /** Returns the texts to delete. */
    private List<String> noteEviction(Caller caller, Object key) {
        List<String> texts = Keys.evictedBy(key);
        texts.forEach(text -> note(caller, text, Change.evicted(caller.request)));
        return texts;
    }

    @Override
    public void clear() {
        Caller caller = writer();
        Request request = caller.request;
        Transaction transaction = callers.transactionOf(caller);
        if (transaction != null) {
            transaction.clear(this, request);
        }
        caller.repeatInLaterTransaction(later -> later.clear(this, request));
        caller.write(() -> shared.invalidateAll(request));
    }

    /**
     * Returns the Caller of this thread, or a new one. It ignores {@link #call}: the application may have stored this
     * object in a field, and one request must not read with another's check.
     */
    private Caller reader() {
        Caller current = callers.current();
        return current != null ? current : new Caller(null, false);
    }

    /** Returns a Caller that may note a load in {@link Caller#loads}, since it does nothing else. */
    private Caller loader() {
        Caller caller = reader();
        return caller.annotations.isIntercepting() ? caller : caller.forLoad();
    }

    private Caller writer() {
        Caller current = callers.current();
        boolean isOwnCall = current != null && current.isInterceptingBlockingCall();
        return !isOwnCall && call != null && !call.hasEnded() ? call : reader();
    }

    /** Returns the call for whose annotations Spring is writing a key, or null if the write is hand-written. */
    private Caller annotatedCall(String key) {
        Caller current = callers.current();
        if (current != null && current.isInterceptingBlockingCall()) {
            return current;
        }
        return isForInterceptor && (!call.hasEnded() || call.annotations.isLoading(key)) ? call : null;
    }
}
