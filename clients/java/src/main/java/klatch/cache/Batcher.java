package klatch.cache;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import klatch.client.TraceContext;

/**
 * Sends one kind of call on a few threads. An item that finds them busy joins the last waiting call with the same fields,
 * if that has room. So a single item waits for nothing, and a flood makes few calls. It is thread-safe.
 */
final class Batcher<R> {
    /** The node's limit for the keys of a get, a fill or a put. */
    static final int MAX_KEYS = 500;

    private static final int MAX_BYTES = 960 << 10;

    /** How long a call may wait. */
    enum Kind {
        /** It fails with TimeoutException after {@link Calls#maxReadNanos}, even in flight. */
        READ(0),
        /** The same, but the node may hold it for a second. */
        WAITING_READ(1),
        /** It fails if it has had no thread for three seconds, however fast the earlier calls are. */
        OPTIONAL(3),
        /** It has no fallback, and fails if it has had no thread for ten seconds. */
        REQUIRED(10);

        private final long nanos;

        Kind(int seconds) {
            nanos = TimeUnit.SECONDS.toNanos(seconds);
        }

        private boolean isRead() {
            return this == READ || this == WAITING_READ;
        }
    }

    private final Calls calls;
    private final Kind kind;
    private final int maxItems;
    private final ExecutorService threads;
    /** For each set of fields, the last call that has not been sent yet. */
    private final Map<Object, Batch> open = new HashMap<>();

    /** A call's time runs only from here on, so that a long queue does not fail while it moves. */
    private long lastSuccess = System.nanoTime();

    Batcher(Calls calls, Kind kind, int threads, int maxItems) {
        this.calls = calls;
        this.kind = kind;
        this.maxItems = maxItems;
        this.threads = calls.newPool(threads);
    }

    /**
     * Queues items, and returns the future of each. Equal items without a value share one. If a call throws, so do the
     * futures that it has not completed.
     *
     * @param fields has all that "send" depends on, since a call uses the "send" and the trace of its first item
     * @param send makes the call, and completes the results of its items
     */
    synchronized List<CompletableFuture<R>> add(
            Object fields, List<Item<R>> items, TraceContext trace, Consumer<List<Item<R>>> send) {
        var results = new ArrayList<CompletableFuture<R>>(items.size());
        for (Item<R> item : items) {
            Batch batch = open.get(fields);
            Item<R> joined = batch == null ? null : batch.join(item);
            if (joined == null) {
                start(new Batch(fields, item, trace, send));
            }
            results.add(joined == null ? item.result : joined.result);
        }
        return results;
    }

    private void start(Batch batch) {
        try {
            threads.execute(batch::run);
        } catch (RejectedExecutionException e) {
            batch.fail(Calls.refusal(threads));
            return;
        }
        open.put(batch.fields, batch);
        if (kind.isRead()) {
            calls.unlessDone(batch.done, batch.nanosLeft(), batch::giveUpIfOverdue);
        }
    }

    /** One call. The Batcher's lock guards it until it is closed. */
    private final class Batch {
        final Object fields;
        final CompletableFuture<Void> done = new CompletableFuture<>();

        private final TraceContext trace;
        private final Consumer<List<Item<R>>> send;
        private final Map<String, Item<R>> items = new LinkedHashMap<>();
        private int bytes;
        private long waitingSince = System.nanoTime();
        private boolean closed;

        Batch(Object fields, Item<R> first, TraceContext trace, Consumer<List<Item<R>>> send) {
            this.fields = fields;
            this.trace = trace;
            this.send = send;
            items.put(first.scope, first);
            bytes = first.size();
        }

        /** Returns the item that stands for the given one in this call, or null if it needs another call. */
        Item<R> join(Item<R> item) {
            Item<R> same = items.get(item.scope);
            if (same != null) {
                return same.hasValue() || item.hasValue() ? null : same;
            }
            if (items.size() == maxItems || bytes + item.size() > MAX_BYTES) {
                return null;
            }
            items.put(item.scope, item);
            bytes += item.size();
            return item;
        }

        long nanosLeft() {
            synchronized (Batcher.this) {
                if (!closed && kind != Kind.OPTIONAL && lastSuccess - waitingSince > 0) {
                    waitingSince = lastSuccess;
                }
                return waitingSince + kind.nanos + (kind.isRead() ? calls.maxReadNanos : 0) - System.nanoTime();
            }
        }

        /** Lets no more items join, and reports whether the call has time left. */
        private boolean close() {
            synchronized (Batcher.this) {
                boolean hasTime = nanosLeft() > 0;
                closed = true;
                open.remove(fields, this);
                return hasTime;
            }
        }

        void giveUpIfOverdue() {
            long left = nanosLeft();
            if (left > 0) {
                calls.unlessDone(done, left, this::giveUpIfOverdue);
            } else {
                giveUp();
            }
        }

        private void giveUp() {
            close();
            fail(kind.isRead() ? new TimeoutException() : Calls.refusal(threads));
        }

        @SuppressWarnings("PMD.AvoidCatchingGenericException") // the callers would otherwise wait forever
        void run() {
            if (!close() || done.isDone()) {
                giveUp();
                return;
            }
            try {
                trace.run(() -> send.accept(new ArrayList<>(items.values())));
                synchronized (Batcher.this) {
                    lastSuccess = System.nanoTime();
                }
                done.complete(null);
            } catch (Throwable e) {
                fail(e);
            }
        }

        void fail(Throwable error) {
            done.complete(null);
            items.values().forEach(item -> item.result.completeExceptionally(error));
        }
    }
}
