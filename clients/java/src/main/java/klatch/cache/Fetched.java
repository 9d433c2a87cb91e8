package klatch.cache;

/** What a key's owner has responded to a get. */
final class Fetched {
    static final Fetched FAILED = new Fetched(null, false, true, null, 0);

    /** The value, or null if the caller has to load it or to wait. */
    final Entry entry;
    /** Whether another process is loading the value. */
    final boolean isPending;
    /** Whether the process must keep neither this value, nor one that it loads. */
    final boolean isPrivate;
    /** Those to which {@link #epoch} belongs, or null if the owner does not know this process's position. */
    final Purges purges;

    final long epoch;

    Fetched(Entry entry, boolean isPending, boolean isPrivate, Purges purges, long epoch) {
        this.purges = purges;
        this.epoch = epoch;
        this.entry = entry;
        this.isPending = isPending;
        this.isPrivate = isPrivate;
    }
}
