package klatch.session;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import klatch.common.Key;
import klatch.common.Revision;

/**
 * Reads the users of the sessions that have an open WebSocket or event stream. A logout that only removes the user does
 * not end the session, so nothing else reveals it. The reads keep no session alive. It is thread-safe.
 */
public final class UserChecks {
    private static final int MAX_READS = 500;

    /** The sessions whose turn to be read is still to come. */
    private final Queue<String> unread = new ArrayDeque<>();

    /**
     * Reads a bounded number of the sessions, in turn, and returns their users by session. A guest's is empty. The
     * result lacks the sessions that have ended or have a new ID. An outage results in a KlatchException.
     *
     * @param ids the {@linkplain Key#id hashes} of the sessions
     */
    public Map<String, String> readSome(Engine engine, Set<String> ids) {
        var users = new HashMap<String, String>();
        for (String id : nextOf(ids)) {
            Revision latest = engine.outsideRequest().peek(Key.ofHash(id), false);
            if (latest != null && !latest.isReplaced()) {
                users.put(id, latest.text("user"));
            }
        }
        return users;
    }

    private synchronized List<String> nextOf(Set<String> ids) {
        unread.retainAll(ids);
        if (unread.isEmpty()) {
            unread.addAll(ids);
        }
        var next = new ArrayList<String>();
        while (next.size() < MAX_READS && !unread.isEmpty()) {
            next.add(unread.remove());
        }
        return next;
    }
}
