package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import klatch.cache.Batcher.Kind;

/** Reports the results of loads to the owners, in the background. It is thread-safe. */
final class Fills {
    private static final int THREADS = 4;

    private final Calls calls;
    private final Checks checks;
    private final Batcher<Boolean> batcher;
    /** The fills that have not ended, by their key's scope. */
    private final Map<String, CompletableFuture<?>> running = new ConcurrentHashMap<>();

    Fills(Calls calls, Checks checks) {
        this.calls = calls;
        this.checks = checks;
        batcher = new Batcher<>(calls, Kind.OPTIONAL, THREADS, Batcher.MAX_KEYS);
    }

    /**
     * Reports the result of a load. Without a value, it tells the owner to let the waiting processes load. The result
     * is whether the owner has another value. The future never fails: other processes then only have to load their own.
     */
    CompletableFuture<Boolean> send(SharedCache cache, String key, Value value, Check since) {
        Purges purges = checks.purges;
        if (!since.isIn(purges)) {
            return completedFuture(false);
        }
        Item<Boolean> item = cache.item(key, value, true);
        List<Object> fields = List.of(cache, purges, since.epoch);
        CompletableFuture<Boolean> sent = batcher.add(
                        fields, List.of(item), cache.caches.tracing.current(), items -> send(cache, items, since))
                .get(0)
                .exceptionally(error -> false);
        CompletableFuture<?> all = running.merge(item.scope, sent, CompletableFuture::allOf);
        all.thenRun(() -> running.remove(item.scope, all));
        return sent;
    }

    private void send(SharedCache cache, List<Item<Boolean>> items, Check since) {
        Map<String, Object> body = cache.header(since.purges, since);
        body.put("version", 2);
        body.put("items", Item.jsonOf(items));
        Map<String, Object> response = calls.send(
                        calls.call("fill", body).values(Item.valuesOf(items)).optional())
                .json();
        Set<?> conflicts = Set.copyOf((List<?>) Objects.requireNonNullElse(response.get("conflicts"), List.of()));
        items.forEach(item -> item.result.complete(conflicts.contains(item.scope)));
    }

    /** Waits for the fills of some keys. Otherwise a get or an add could miss the value that has just been loaded. */
    CompletableFuture<Void> after(List<String> keyScopes) {
        return CompletableFuture.allOf(
                keyScopes.stream().map(running::get).filter(Objects::nonNull).toArray(CompletableFuture[]::new));
    }

    /** Blocks briefly until the fills so far have ended. Other processes would otherwise wait for their leases. */
    void flush() {
        calls.awaitBriefly(after(List.copyOf(running.keySet()))).join();
    }
}
