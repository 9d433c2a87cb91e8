package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import klatch.cache.Batcher.Kind;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.client.TraceContext;

/** Asks the owners for the values that this process lacks. It is thread-safe. */
final class Gets {
    private static final int THREADS = 8;
    private static final int MAX_WAITING = 16;

    /** The part of a response that is about one key. */
    private static final class Result {
        /** Stands for a response that lacks the check that the get has carried, and so has no items. */
        static final Result UNCHECKED = new Result(Map.of(), null, null, false);

        final Map<String, Object> item;
        /** The value of a hit. An integer, which only other clients store, has no bytes and so does not decode. */
        final byte[] bytes;
        /** The check that the get has carried, or null. */
        final Check check;
        /** Whether the key may be pending only because the response has had no room for its value. */
        final boolean isLeftOut;

        Result(Map<String, Object> item, byte[] bytes, Check check, boolean isLeftOut) {
            this.item = item;
            this.bytes = bytes;
            this.check = check;
            this.isLeftOut = isLeftOut;
        }
    }

    private final Calls calls;
    private final Checks checks;
    private final Fills fills;
    private final Batcher<Result> ordinary;
    /** For the gets that wait for another process's load. Each has one key, and one of the {@link #waitPermits}. */
    private final Batcher<Result> waiting;

    /** For the gets of reads that have no fallback. */
    private final Batcher<Result> insisted;

    private final Semaphore waitPermits = new Semaphore(MAX_WAITING);

    Gets(Calls calls, Checks checks, Fills fills) {
        this.calls = calls;
        this.checks = checks;
        this.fills = fills;
        ordinary = new Batcher<>(calls, Kind.READ, THREADS, Batcher.MAX_KEYS);
        waiting = new Batcher<>(calls, Kind.WAITING_READ, MAX_WAITING, 1);
        insisted = new Batcher<>(calls, Kind.REQUIRED, THREADS, Batcher.MAX_KEYS);
    }

    /**
     * Asks the owner of a key. The future never fails.
     *
     * @param check the request's latest. If it is not done, it is a result of {@link Checks#forGet}, which this ends
     * @param since the request's first check, if the owner should make other processes wait for the load, or else null
     * @param wait whether the node may wait for up to a second for another process's load
     */
    CompletableFuture<Fetched> fetch(SharedCache cache, String key, Check check, Check since, boolean wait) {
        var get = new Get(cache, cache.scopes.ofKey(key), check, since);
        return calls.awaitBriefly(fills.after(List.of(get.scope))).thenCompose(ignored -> get.ask(wait));
    }

    /** Like {@link #fetch}, for a read that has no fallback. It fails with KlatchException after the client's timeout. */
    CompletableFuture<Fetched> insist(SharedCache cache, String key) {
        var get = new Get(cache, cache.scopes.ofKey(key), null, null);
        return fills.after(List.of(get.scope)).thenCompose(ignored -> get.insist());
    }

    /** The get of one key. */
    private final class Get {
        final String scope;

        private final SharedCache cache;
        private final Check check;
        private final Check since;
        private final TraceContext trace;

        Get(SharedCache cache, String scope, Check check, Check since) {
            this.cache = cache;
            this.scope = scope;
            this.check = check;
            this.since = since;
            trace = cache.caches.tracing.current();
        }

        CompletableFuture<Fetched> ask(boolean wait) {
            Purges purges = checks.purges;
            boolean carries = !check.done.isDone();
            boolean waits = wait && waitPermits.tryAcquire();
            Long epoch = since != null && since.isIn(purges) ? since.epoch : null;
            List<Object> fields = Arrays.asList(cache, purges, epoch, carries, carries && check.equals(since));
            return (waits ? waiting : ordinary)
                    .add(fields, List.of(new Item<>(scope)), trace, items -> send(items, purges, carries, waits))
                    .get(0)
                    .handle((result, error) -> {
                        if (waits) {
                            waitPermits.release();
                        }
                        return error == null ? receive(result, purges) : fail(error);
                    })
                    .thenCompose(next -> next)
                    .exceptionally(error -> Fetched.FAILED);
        }

        CompletableFuture<Fetched> insist() {
            Purges purges = checks.purges;
            Consumer<List<Item<Result>>> send = items -> complete(
                    items, calls.send(calls.call("get", bodyOf(items, purges)).acceptValues()), null);
            return insisted.add(Arrays.asList(cache, purges), List.of(new Item<>(scope)), trace, send)
                    .getFirst()
                    .thenCompose(result -> result.isLeftOut ? insist() : completedFuture(read(result, purges)));
        }

        private Map<String, Object> bodyOf(List<Item<Result>> items, Purges purges) {
            Map<String, Object> body = cache.header(purges, since);
            body.put("version", 2);
            body.put("keys", Item.scopesOf(items));
            return body;
        }

        private void send(List<Item<Result>> items, Purges purges, boolean carries, boolean waits) {
            Map<String, Object> body = bodyOf(items, purges);
            body.put("wait", waits);
            if (carries && check.equals(since)) {
                body.remove("since");
                body.put("sinceCheck", true);
            }
            Call call = calls.call("get", body).acceptValues().optional();
            if (!carries) {
                complete(items, calls.send(call), null);
                return;
            }
            var carried = new CarriedCheck(checks, call);
            Reply reply = carried.isSent() ? calls.send(call) : null;
            Check received = reply == null ? null : carried.receive(reply);
            if (received == null || !received.isIn(purges)) {
                items.forEach(item -> item.result.complete(Result.UNCHECKED));
            } else {
                complete(items, reply, received);
            }
        }

        private CompletableFuture<Fetched> receive(Result result, Purges purges) {
            if (result == Result.UNCHECKED) {
                return checks.sendAlone(check)
                        .thenCompose(ignored -> check.hasSucceeded() ? ask(false) : completedFuture(Fetched.FAILED));
            }
            if (result.check != null) {
                check.endLike(result.check);
            }
            return result.isLeftOut ? ask(false) : completedFuture(read(result, purges));
        }

        private CompletableFuture<Fetched> fail(Throwable error) {
            if (!check.done.isDone() && error instanceof TimeoutException) {
                checks.abandon(check);
            }
            // After another error, the request can still use what this process has, if a check succeeds.
            return (check.done.isDone() ? check.done : checks.sendAlone(check)).thenApply(ignored -> Fetched.FAILED);
        }

        private Fetched read(Result result, Purges purges) {
            Map<String, Object> item = result.item;
            Purges dating = item.containsKey("epoch") ? purges : null;
            long epoch = ((Number) item.getOrDefault("epoch", 0)).longValue();
            boolean isPrivate = Boolean.TRUE.equals(item.get("private"));
            if (!hasStatus(item, "hit")) {
                return new Fetched(null, hasStatus(item, "pending"), isPrivate, dating, epoch);
            }
            List<String> all = new ArrayList<>(List.of(cache.scopes.all, scope));
            ((List<?>) item.getOrDefault("tags", List.of())).forEach(tag -> all.add((String) tag));
            if (!cache.entries.mayUse(all, purges)) {
                return Fetched.FAILED;
            }
            long millisLeft = ((Number) item.get("ttlMs")).longValue();
            var entry = new Entry(result.bytes, all, isPrivate ? null : purges, epoch, millisLeft);
            return new Fetched(entry, false, isPrivate, dating, epoch);
        }
    }

    private static void complete(List<Item<Result>> items, Reply reply, Check check) {
        List<?> results = (List<?>) reply.json().get("items");
        ByteBuffer values = reply.trailer();
        for (int i = 0; i < items.size(); i++) {
            Map<String, Object> item = Reply.object(results.get(i));
            boolean isLeftOut = hasStatus(item, "pending") && Boolean.TRUE.equals(item.get("private"));
            var bytes = new byte[((Number) item.getOrDefault("length", 0)).intValue()];
            values.get(bytes);
            items.get(i).result.complete(new Result(item, bytes, check, isLeftOut));
        }
    }

    private static boolean hasStatus(Map<String, Object> item, String status) {
        return status.equals(item.get("status"));
    }
}
