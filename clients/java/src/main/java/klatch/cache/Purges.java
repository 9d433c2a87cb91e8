package klatch.cache;

import java.util.HashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.function.Predicate;
import klatch.client.Reply;

/**
 * What the checks have reported, since the last one that said "reset". It is thread-safe.
 *
 * <p>Each invalidation raises the store's <i>epoch</i>, which becomes the <i>generation</i> of the invalidated scopes.
 * An entry has the epoch at which it was valid, so it is outdated if one of its scopes has a higher generation.
 * Applying a response thus touches no entry, and also covers the entries that are still being fetched or loaded.
 */
final class Purges {
    private static final int MAX_GENERATIONS = 32_768;

    /** Lets a node verify that the epoch belongs to its store. */
    private String source;

    private long epoch = -1;
    /** Generations up to this epoch are unknown or forgotten. */
    private long floor;
    /** By scope, roughly the oldest first. */
    private final Map<String, Long> generations = new LinkedHashMap<>();

    /**
     * Records the response to a check that was sent with a position of these Purges, and returns its epoch. A response
     * that a newer one has overtaken has nothing new.
     */
    synchronized long apply(Map<String, Object> response) {
        long reached = ((Number) response.get("epoch")).longValue();
        if (reached < epoch) {
            return reached;
        }
        epoch = reached;
        source = (String) response.get("source");
        if (Boolean.TRUE.equals(response.get("reset")) || Boolean.TRUE.equals(response.get("everything"))) {
            floor = epoch;
            generations.clear();
        }
        Reply.object(response.get("purged")).forEach((scope, generation) -> {
            generations.remove(scope);
            generations.put(scope, ((Number) generation).longValue());
        });
        for (Iterator<Long> oldest = generations.values().iterator(); generations.size() > MAX_GENERATIONS; ) {
            floor = Math.max(floor, oldest.next());
            oldest.remove();
        }
        return epoch;
    }

    /** Returns the position for a carried check. */
    synchronized String header() {
        return epoch + " " + source;
    }

    /** Returns the highest known generation of the matching scopes, or 0. */
    synchronized long lastGeneration(Predicate<String> matches) {
        return generations.entrySet().stream()
                .filter(purge -> matches.test(purge.getKey()))
                .mapToLong(Map.Entry::getValue)
                .max()
                .orElse(0);
    }

    /** Returns a new body for a call, with the fields that tell the node how much this process knows. */
    synchronized Map<String, Object> position() {
        return new HashMap<>(Map.of("source", source, "epoch", epoch));
    }

    /**
     * Reports whether an entry has survived all known invalidations. If so, it raises the entry's epoch, so that an
     * entry in use outlives the forgetting of old generations.
     */
    synchronized boolean advance(Entry entry) {
        if (entry.purges != this || entry.epoch < floor) {
            return false;
        }
        for (String scope : entry.scopes) {
            if (generations.getOrDefault(scope, 0L) > entry.epoch) {
                return false;
            }
        }
        entry.epoch = Math.max(entry.epoch, epoch);
        return true;
    }
}
