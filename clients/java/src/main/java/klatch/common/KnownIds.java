package klatch.common;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * The session IDs that the application's own code has recently asked for, on this server. It is thread-safe.
 *
 * <p>A handler gets its session's ID, and lets an executor end all of Ann's sessions that have another ID. klatch
 * stores no cookies, so it lists sessions under hashes, and it cannot tell which request the executor works for. If the
 * handler's session were listed under its hash too, the executor would end it. So a list that is made outside a request
 * shows the IDs in this class. They reveal no cookie that the application has not just had in its hands.
 */
public final class KnownIds {
    private static final long LIFETIME_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final int MAX_IDS = 100_000;

    /** The methods through which frameworks and their wrappers pass an ID on to their caller. */
    private static final Set<String> GETTERS = Set.of("getId", "getSessionId", "getRequestedSessionId");

    private static final class Known {
        final String id;
        final long time = System.nanoTime();

        Known(String id) {
            this.id = id;
        }

        boolean isRecent() {
            return System.nanoTime() - time < LIFETIME_NANOS;
        }
    }

    /** The IDs by their hash, oldest first. */
    private final Map<String, Known> ids = new LinkedHashMap<>();

    /**
     * Records an ID that one of the {@link #GETTERS} is about to return, unless a framework has asked for it. Spring
     * MVC does that in every request, for its events.
     */
    public void add(Key key) {
        if (StackWalker.getInstance().walk(KnownIds::isCalledByApplication)) {
            put(key);
        }
    }

    private static boolean isCalledByApplication(Stream<StackWalker.StackFrame> frames) {
        return frames.skip(1)
                .dropWhile(frame -> GETTERS.contains(frame.getMethodName()))
                .limit(1)
                .map(StackWalker.StackFrame::getClassName)
                .noneMatch(name -> name.startsWith("org.springframework.") || name.startsWith("org.apache."));
    }

    private synchronized void put(Key key) {
        ids.remove(key.id());
        ids.put(key.id(), new Known(key.cookie()));
        var oldest = ids.values().iterator();
        while (oldest.hasNext()) {
            if (oldest.next().isRecent() && ids.size() <= MAX_IDS) {
                break;
            }
            oldest.remove();
        }
    }

    /** Returns the ID that has the given {@linkplain Key#id hash} if the application knows it, or else the hash. */
    public synchronized String idOrHash(String hash) {
        Known known = ids.get(hash);
        return known != null && known.isRecent() ? known.id : hash;
    }
}
