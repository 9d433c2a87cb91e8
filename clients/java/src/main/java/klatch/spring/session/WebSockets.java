package klatch.spring.session;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.security.Principal;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import klatch.client.KlatchException;
import klatch.common.ListenerQueue;

/**
 * Closes a user's WebSockets when their session ends. {@link ServletSockets} and {@link ReactiveSockets} report the
 * sockets. Spring itself closes a socket only if the socket's server receives an event with the session's ID. But
 * klatch publishes each event on only one server, and the event often has only a hash of the ID. So each server
 * regularly asks the cluster which of its sockets' sessions are gone.
 */
final class WebSockets {
    private static final int CHECK_SECONDS = 5;

    /** An open WebSocket. */
    interface Socket {
        void close() throws IOException;
    }

    private final Sessions sessions;

    /** For each socket, the {@linkplain klatch.common.Key#id hash} by which the cluster knows its HTTP session. */
    private final Map<Socket, String> sockets = new ConcurrentHashMap<>();

    WebSockets(Sessions sessions) {
        this.sessions = sessions;
        sessions.timers.scheduleWithFixedDelay(this::check, CHECK_SECONDS, CHECK_SECONDS, TimeUnit.SECONDS);
    }

    /**
     * Watches a socket until it is {@linkplain #remove removed}, unless it is a guest's.
     *
     * @param session the session of the socket's handshake, or null
     * @param principal the handshake's user, or null
     */
    void add(Socket socket, KlatchSession session, Principal principal) {
        if (session != null
                && session.stored.key != null
                && (principal != null || !session.stored.user().isEmpty())) {
            sockets.put(socket, session.key.id());
        }
    }

    void remove(Socket socket) {
        sockets.remove(socket);
    }

    private void check() {
        try {
            List<String> hashes = List.copyOf(Set.copyOf(sockets.values()));

            // Ask the node which of these sessions have ended. The call for that, "claim", reports an ended session in
            // one of two ways. If the session's event is still due, claim publishes it, and the next check finds the
            // session under "gone". Otherwise the session is under "gone" at once.
            var gone = new HashSet<Object>();
            for (int i = 0; i < hashes.size(); i += ListenerQueue.MAX_IDS) {
                List<String> batch = hashes.subList(i, Math.min(i + ListenerQueue.MAX_IDS, hashes.size()));
                gone.addAll((List<?>)
                        sessions.events.claim(Map.of("sessions", batch)).get("gone"));
            }
            sockets.keySet().stream()
                    .filter(socket -> gone.contains(sockets.get(socket)))
                    .forEach(WebSockets::close);
        } catch (KlatchException e) {
            sessions.engine.report(e);
        } catch (RuntimeException e) {
            // The executor never runs a periodic task again after it has thrown, and logs nothing.
            Sessions.log(Level.ERROR, "klatch: cannot check the sessions of WebSockets", e);
        }
    }

    private static void close(Socket socket) {
        try {
            socket.close();
        } catch (IOException e) {
            Sessions.log(Level.DEBUG, "klatch: cannot close a WebSocket", e);
        }
    }
}
