package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.CompletableFuture.failedFuture;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.TraceContext;

/** One "put" with all of its rounds. docs/contributing/cache-protocol.md#writes has the rules. */
final class Write {
    /** The node's limit for one call. */
    static final int MAX_ITEMS = 100;
    /** How often a write is sent to an owner that calls it stale. */
    private static final int MAX_ROUNDS = 5;

    /** What the owner does with each key. */
    enum Op {
        SET("set"),
        SET_AFTER_MISS("put"),
        PUT("put"),
        ADD("add"),
        DELETE("delete"),
        DELETE_LOADED("deleteLoaded");

        private final String text;

        Op(String text) {
            this.text = text;
        }
    }

    private final SharedCache cache;
    private final Caches caches;
    private final Request request;
    private final Op op;
    /** The check after which a deletion makes the owner drop the value. It is null unless the op is "put". */
    private final Check since;

    private final String id = UUID.randomUUID().toString();
    private final TraceContext trace;
    private volatile boolean hasTakenEffect;

    Write(SharedCache cache, Request request, Op op, Check since) {
        this.cache = cache;
        this.request = request;
        this.op = op;
        this.since = since;
        caches = cache.caches;
        trace = caches.tracing.current();
    }

    /** Sends the items. The result is whether a value has been stored or deleted. It fails with KlatchException. */
    CompletableFuture<Boolean> run(List<Map<String, Object>> items) {
        List<String> scopes = scopesOf(items);
        return cache.afterFills(scopes)
                .thenCompose(ignored -> caches.checks.purges == null ? checkAndSend(items, 1) : send(items, 1))
                .whenComplete((ignored, error) -> {
                    if (error != null && op != Op.ADD) {
                        cache.retryAsInvalidation(scopes);
                    }
                    if (error != null) {
                        caches.checks.expire();
                    }
                    request.wrote(cache.scopes.all, scopes);
                })
                .thenApply(ignored -> hasTakenEffect);
    }

    private static List<String> scopesOf(List<Map<String, Object>> items) {
        return items.stream().map(item -> (String) item.get("key")).collect(Collectors.toList());
    }

    /**
     * Sends a write whose process has no epoch yet, or only a stale one. A check gives up after one attempt. So a deletion
     * then becomes an invalidation, which needs no epoch, and waits for a node that is restarting.
     */
    private CompletableFuture<Void> checkAndSend(List<Map<String, Object>> items, int round) {
        Check check = caches.checks.fresh();
        return check.done.thenCompose(ignored -> {
            if (check.hasSucceeded()) {
                return send(items, round);
            }
            boolean deletes = op == Op.DELETE || op == Op.DELETE_LOADED;
            if (!deletes) {
                return failure(check);
            }
            return trace.call(() -> caches.invalidations.send(scopesOf(items))).thenRun(caches.checks::expire);
        });
    }

    private CompletableFuture<Void> send(List<Map<String, Object>> items, int round) {
        Purges purges = caches.checks.purges;
        Map<String, Object> body = cache.header(purges, since);
        body.put("op", op.text);
        body.put("id", id);
        body.put("items", items);
        if (since != null) {
            body.putIfAbsent("since", 0); // that check has failed, or its epoch may be that of another store
        }
        if (op == Op.SET_AFTER_MISS) {
            body.put("afterMiss", true);
        }
        return trace.call(() -> caches.calls.put(body, op == Op.SET_AFTER_MISS))
                .thenCompose(response -> sendAgain(record(items, response), round));
    }

    /** Notes the results, and returns the stale items. */
    private List<Map<String, Object>> record(List<Map<String, Object>> items, Map<String, Object> response) {
        if (((Number) response.getOrDefault("epoch", 0)).longValue() > caches.checks.last.epoch) {
            caches.checks.expire();
        }
        var stale = new ArrayList<Map<String, Object>>();
        List<?> results = (List<?>) response.get("items");
        for (int i = 0; i < items.size(); i++) {
            Object status = Reply.object(results.get(i)).get("status");
            if ("stale".equals(status)) {
                stale.add(items.get(i));
            } else if ("stored".equals(status) || "deleted".equals(status)) {
                hasTakenEffect = true;
            }
        }
        return stale;
    }

    private CompletableFuture<Void> sendAgain(List<Map<String, Object>> stale, int round) {
        if (stale.isEmpty()) {
            return completedFuture(null);
        }
        if (round == MAX_ROUNDS) {
            return failedFuture(new KlatchException(503, "Other nodes keep invalidating the key of a write", null));
        }
        return checkAndSend(stale, round + 1);
    }

    private CompletableFuture<Void> failure(Check check) {
        String reason = check.error == null ? "No klatch node is available" : check.error.getMessage();
        return failedFuture(new KlatchException(503, reason, check.error));
    }
}
