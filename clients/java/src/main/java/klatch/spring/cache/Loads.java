package klatch.spring.cache;

import klatch.cache.SharedCache;

/** The loads inside which a caller runs. A load that reaches its own key again must not wait for itself. */
final class Loads {
    static final Loads NONE = new Loads(null, null, null);

    private final SharedCache cache;
    private final String key;
    private final Loads outer;

    private Loads(SharedCache cache, String key, Loads outer) {
        this.cache = cache;
        this.key = key;
        this.outer = outer;
    }

    Loads with(SharedCache innerCache, String innerKey) {
        return new Loads(innerCache, innerKey, this);
    }

    boolean contains(SharedCache wantedCache, String wantedKey) {
        for (Loads load = this; load != NONE; load = load.outer) {
            if (load.cache.equals(wantedCache) && load.key.equals(wantedKey)) {
                return true;
            }
        }
        return false;
    }
}
