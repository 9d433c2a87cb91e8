package klatch.cache;

/** The result of {@link SharedCache#peek}: a value, which may be null, or a miss. */
public final class Lookup {
    public static final Lookup MISS = new Lookup(null, Kind.ABSENT, false);
    /** A miss after which the process must neither keep nor share what it loads. */
    public static final Lookup PRIVATE_MISS = new Lookup(null, Kind.ABSENT, true);
    /** A miss because no node could be asked. */
    public static final Lookup FAILED = new Lookup(null, Kind.UNKNOWN, true);
    /** A miss, although the key has a value. That value may belong to another build of the application. */
    static final Lookup UNREADABLE = new Lookup(null, Kind.UNREADABLE, false);

    private enum Kind {
        HIT,
        ABSENT,
        UNREADABLE,
        UNKNOWN
    }

    /** Whether the process must neither keep nor share what it loads after this miss. */
    public final boolean isPrivate;

    /** The leader's epoch at a miss. It belongs to {@link #purges}, which is null if the miss has none. */
    final long epoch;

    final Purges purges;

    private final Object value;
    private final Kind kind;

    Lookup(Object value) {
        this(value, Kind.HIT, false);
    }

    private Lookup(Object value, Kind kind, boolean isPrivate) {
        this(value, kind, isPrivate, null, 0);
    }

    private Lookup(Object value, Kind kind, boolean isPrivate, Purges purges, long epoch) {
        this.value = value;
        this.kind = kind;
        this.isPrivate = isPrivate;
        this.purges = purges;
        this.epoch = epoch;
    }

    /** Returns this miss, with what the owner has said about it. */
    Lookup of(Fetched fetched) {
        return new Lookup(null, kind, fetched.isPrivate, fetched.purges, fetched.epoch);
    }

    public boolean isHit() {
        return kind == Kind.HIT;
    }

    public boolean isUnreadable() {
        return kind == Kind.UNREADABLE;
    }

    public Object value() {
        return value;
    }
}
