package klatch.cache;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import klatch.cache.Batcher.Kind;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.TraceContext;

/** Sets, adds and deletes keys at their owners. docs/contributing/cache-protocol.md#writes has the rules. */
final class Writes {
    private static final int THREADS = 8;
    /** How often a write is sent to an owner that calls it stale. */
    private static final int MAX_ROUNDS = 5;

    /** What the owner does with each key. */
    enum Op {
        SET("set"),
        SET_AFTER_MISS("put"),
        /** The same, as the end of a read that must not wait in an outage. */
        QUIET_SET("put"),
        PUT("put"),
        ADD("add"),
        DELETE("delete"),
        DELETE_LOADED("deleteLoaded");

        private final String text;

        Op(String text) {
            this.text = text;
        }
    }

    /**
     * When a "put" has begun.
     *
     * @param purges those to which the epochs belong, also that of an item's miss. It may be null
     * @param since the epoch after which a deletion makes the owner drop the value, or null if it is unknown
     * @param read the scopes that the request has read, if an item has the epoch of its miss
     */
    record Origin(Purges purges, Long since, List<String> read) {
        static final Origin NONE = new Origin(null, null, List.of());

        static Origin of(Check since) {
            return since.hasSucceeded() ? new Origin(since.purges, since.epoch, List.of()) : NONE;
        }
    }

    /** The result for one key. */
    static final class Result {
        /** Whether a value has been stored or deleted. Of the deletes that share an item, the first takes this. */
        private final AtomicBoolean effect;
        /** The check that the call has carried, or null. */
        private final Check check;

        private Result(boolean hasTakenEffect, Check check) {
            effect = new AtomicBoolean(hasTakenEffect);
            this.check = check;
        }
    }

    private final Calls calls;
    private final Checks checks;
    private final Fills fills;
    private final Invalidations invalidations;
    private final Batcher<Result> ordinary;
    /** A quiet set must not queue behind writes that wait out an outage. */
    private final Batcher<Result> quiet;

    Writes(Calls calls, Checks checks, Fills fills, Invalidations invalidations) {
        this.calls = calls;
        this.checks = checks;
        this.fills = fills;
        this.invalidations = invalidations;
        ordinary = new Batcher<>(calls, Kind.REQUIRED, THREADS, Batcher.MAX_KEYS);
        quiet = new Batcher<>(calls, Kind.OPTIONAL, THREADS, Batcher.MAX_KEYS);
    }

    /** Writes items. The result is whether a value has been stored or deleted. It fails with KlatchException. */
    CompletableFuture<Boolean> run(SharedCache cache, Request request, Op op, Origin origin, List<Item<Result>> items) {
        List<String> scopes = Item.scopesOf(items);
        List<Object> fields = List.of(cache, op, origin);
        Batcher<Result> batcher = op == Op.QUIET_SET ? quiet : ordinary;
        Map<String, Object> repeats = repeatOf(op);
        TraceContext trace = cache.caches.tracing.current();
        int renewals = request.renewals();
        CompletableFuture<List<Result>> written = fills.after(scopes)
                .thenCompose(ignored ->
                        all(batcher.add(fields, items, trace, batch -> new Put(cache, op, origin).run(batch))));
        if (op == Op.QUIET_SET) {
            calls.ifStuckInOutage(written, () -> {
                var outage = new KlatchException(503, "No klatch node is ready", null);
                items.forEach(item -> item.result.completeExceptionally(outage));
                written.completeExceptionally(outage);
            });
        }
        return written.whenComplete((results, error) -> {
                    if (error != null && op != Op.ADD) {
                        invalidations.retryLater(scopes, cache.scopes.all, repeats);
                    }
                    if (error != null) {
                        checks.expire();
                    }
                    if (op == Op.DELETE || op == Op.DELETE_LOADED) {
                        request.deleted(scopes);
                    }
                    request.wrote(cache.scopes.all, scopes, error == null ? checkOf(results) : null, renewals);
                })
                .thenApply(Writes::takeEffects);
    }

    /** Returns the further fields of the invalidation that stands in for a write if that fails. */
    private Map<String, Object> repeatOf(Op op) {
        Purges purges = checks.purges;
        return switch (op) {
            case SET, SET_AFTER_MISS -> Invalidations.REPEATS_SET;
            case DELETE, DELETE_LOADED -> {
                Map<String, Object> fields = op == Op.DELETE && purges != null ? purges.position() : new HashMap<>();
                fields.put("repeats", "delete");
                yield fields;
            }
            default -> Map.of();
        };
    }

    private static CompletableFuture<List<Result>> all(List<CompletableFuture<Result>> results) {
        return CompletableFuture.allOf(results.toArray(CompletableFuture[]::new))
                .thenApply(
                        ignored -> results.stream().map(CompletableFuture::join).collect(Collectors.toList()));
    }

    /** Returns a check that was made after all of the writes, or null. */
    private static Check checkOf(List<Result> results) {
        Check check = results.get(0).check;
        return results.stream().allMatch(result -> Objects.equals(result.check, check)) ? check : null;
    }

    private static boolean takeEffects(List<Result> results) {
        boolean any = false;
        for (Result result : results) {
            any |= result.effect.getAndSet(false);
        }
        return any;
    }

    /** One "put" with all of its rounds. It blocks its thread. */
    private final class Put {
        private final SharedCache cache;
        private final Op op;
        private final Origin origin;
        private final String id = UUID.randomUUID().toString();

        Put(SharedCache cache, Op op, Origin origin) {
            this.cache = cache;
            this.op = op;
            this.origin = origin;
        }

        void run(List<Item<Result>> items) {
            List<Item<Result>> left = awaited(items);
            for (int round = 0; !left.isEmpty(); round++) {
                if (round == MAX_ROUNDS) {
                    throw new KlatchException(503, "Other nodes keep invalidating the key of a write", null);
                }
                left = round == 0 && checks.purges != null ? send(left) : checkAndSend(left);
            }
        }

        /** Leaves out the items whose callers have given up. With a new epoch, they could overwrite a later write. */
        private List<Item<Result>> awaited(List<Item<Result>> items) {
            return items.stream().filter(item -> !item.result.isDone()).toList();
        }

        /**
         * Sends a write whose process has no epoch yet, or only a stale one. A check gives up after one attempt. So a
         * deletion then becomes an invalidation, which needs no epoch, and waits for a node that is restarting.
         */
        private List<Item<Result>> checkAndSend(List<Item<Result>> items) {
            try {
                Blocking.join(checks.fresh());
            } catch (KlatchException e) {
                if (op != Op.DELETE && op != Op.DELETE_LOADED) {
                    throw e;
                }
                Blocking.join(invalidations.send(Item.scopesOf(items), Map.of()));
                items.forEach(item -> item.result.complete(new Result(false, null)));
                return List.of();
            }
            List<Item<Result>> left = awaited(items);
            return left.isEmpty() ? left : send(left);
        }

        /** Returns the items that the owners call stale. */
        private List<Item<Result>> send(List<Item<Result>> items) {
            Call call = callFor(items);
            var carried = new CarriedCheck(checks, call);
            Reply reply = calls.send(call);
            long epoch = ((Number) reply.json().getOrDefault("epoch", 0)).longValue();
            boolean isAhead = epoch > checks.last.epoch;
            Check received = carried.receive(reply);
            Check check = checks.afterChange(received != null && received.epoch >= epoch ? received : null, isAhead);
            var stale = new ArrayList<Item<Result>>();
            List<?> results = (List<?>) reply.json().get("items");
            for (int i = 0; i < items.size(); i++) {
                Object status = Reply.object(results.get(i)).get("status");
                if ("stale".equals(status)) {
                    stale.add(items.get(i));
                } else {
                    boolean hasTakenEffect = "stored".equals(status) || "deleted".equals(status);
                    items.get(i).result.complete(new Result(hasTakenEffect, check));
                }
            }
            return stale;
        }

        private Call callFor(List<Item<Result>> items) {
            Purges purges = checks.purges;
            Map<String, Object> body = cache.header(purges, null);
            if (!purges.equals(origin.purges)) {
                items.forEach(item -> item.missed = null); // the owner then leaves the keys of a "put" empty
            } else if (origin.since != null) {
                body.put("since", origin.since);
                body.put("read", origin.read);
            }
            body.put("op", op.text);
            body.put("id", id);
            body.put("items", Item.jsonOf(items));
            if (op == Op.SET_AFTER_MISS || op == Op.QUIET_SET) {
                body.put("afterMiss", true);
            }
            Call call = calls.call("put", body).values(Item.valuesOf(items)).slack(Calls.WRITE_SLACK);
            return op == Op.QUIET_SET ? call.optional() : call;
        }
    }
}
