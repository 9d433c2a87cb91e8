package klatch.cache;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * The repeat of a transaction's clear that spares what the transaction has put afterwards. Like "deleteLoaded" for a
 * key, it removes only the values that may have come from a load. Those all have the tag {@link Scopes#loaded}.
 *
 * <p>The transaction's withheld puts have that tag too, so they must count as newer than the repeat. But they must
 * still yield to another transaction's repeat, whose generation this one may have replaced. So each repeat also purges a
 * <i>mark</i> of its own, which is a scope that nothing has.
 */
public final class ClearRepeat {
    private final SharedCache cache;
    /** A check from after the repeat. */
    private final Check check;
    /** The epoch of the last repeat by anybody else, or 0. */
    private final long lastOther;

    private ClearRepeat(SharedCache cache, Check check, String mark) {
        this.cache = cache;
        this.check = check;
        lastOther = check.hasSucceeded()
                ? check.purges.lastGeneration(scope -> cache.scopes.isMark(scope) && !scope.equals(mark))
                : 0;
    }

    /** The future fails with KlatchException. */
    public static CompletableFuture<ClearRepeat> send(SharedCache cache, Request request) {
        String mark = cache.scopes.newMark();
        return cache.invalidate(request, List.of(cache.scopes.loaded, mark))
                .thenCompose(ignored -> cache.caches.check(request))
                .thenApply(check -> new ClearRepeat(cache, check, mark));
    }

    /** Does what {@link SharedCache#put} does, but does not count this repeat as somebody's deletion. */
    public CompletableFuture<Boolean> put(Request request, String key, Value value, Check since) {
        var entry = new Entry(null, cache.scopesOf(key, value, false), since.purges, since.epoch, 0);
        boolean isValid = check.isIn(since.purges) && lastOther <= since.epoch && cache.entries.isValid(entry);
        return cache.put(request, key, value, isValid ? check : since);
    }
}
