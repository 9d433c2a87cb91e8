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

    static final Lookup PRIVATE_UNREADABLE = new Lookup(null, Kind.UNREADABLE, true);

    private enum Kind {
        HIT,
        ABSENT,
        UNREADABLE,
        UNKNOWN
    }

    /** Whether the process must neither keep nor share what it loads after this miss. */
    public final boolean isPrivate;

    private final Object value;
    private final Kind kind;

    Lookup(Object value) {
        this(value, Kind.HIT, false);
    }

    private Lookup(Object value, Kind kind, boolean isPrivate) {
        this.value = value;
        this.kind = kind;
        this.isPrivate = isPrivate;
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
