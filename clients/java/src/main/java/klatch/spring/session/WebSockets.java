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
import java.util.function.Predicate;
import java.util.stream.Collectors;
import klatch.client.KlatchException;
import klatch.common.ListenerQueue;
import klatch.session.UserChecks;

/**
 * Closes a user's WebSockets and event streams when their session ends, or loses that user. {@link ServletSockets},
 * {@link ReactiveSockets}, {@link ServletStream} and {@link ReactiveStream} report them. Spring itself closes a socket
 * only if the socket's server receives an event with the session's ID. But klatch publishes each event on only one
 * server, and the event often has only a hash of the ID. So each server regularly asks the cluster which of its
 * sockets' sessions are gone.
 */
final class WebSockets {
    private static final int CHECK_SECONDS = 5;

    /** An open WebSocket, or a stream of server-sent events. */
    interface Socket {
        void close() throws IOException;
    }

    private final Sessions sessions;

    private final UserChecks userChecks = new UserChecks();
    private final Map<Socket, Login> sockets = new ConcurrentHashMap<>();

    /** The session on which a socket depends. */
    private static final class Login {
        /** The {@linkplain klatch.common.Key#id hash} by which the cluster knows the session. */
        final String id;
        /** The session's user, which is empty if only the handshake has one. */
        final String user;

        Login(KlatchSession session) {
            id = session.key.id();
            user = session.stored.user();
        }
    }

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
            sockets.put(socket, new Login(session));
        }
    }

    void remove(Socket socket) {
        sockets.remove(socket);
    }

    private void check() {
        try {
            List<String> hashes =
                    sockets.values().stream().map(login -> login.id).distinct().collect(Collectors.toList());

            // Ask the node which of these sessions have ended. The call for that, "claim", reports an ended session in
            // one of two ways. If the session's event is still due, claim publishes it, and the next check finds the
            // session under "gone". Otherwise the session is under "gone" at once.
            var gone = new HashSet<Object>();
            for (int i = 0; i < hashes.size(); i += ListenerQueue.MAX_IDS) {
                List<String> batch = hashes.subList(i, Math.min(i + ListenerQueue.MAX_IDS, hashes.size()));
                gone.addAll((List<?>)
                        sessions.events.claim(Map.of("sessions", batch)).get("gone"));
            }
            closeIf(login -> gone.contains(login.id));

            Set<String> withUser = sockets.values().stream()
                    .filter(login -> !login.user.isEmpty())
                    .map(login -> login.id)
                    .collect(Collectors.toSet());
            Map<String, String> users = userChecks.readSome(sessions.engine, withUser);
            closeIf(login -> !login.user.isEmpty() && !login.user.equals(users.getOrDefault(login.id, login.user)));
        } catch (KlatchException e) {
            sessions.engine.report(e);
        } catch (RuntimeException e) {
            // The executor never runs a periodic task again after it has thrown, and logs nothing.
            Sessions.log(Level.ERROR, "klatch: cannot check the sessions of WebSockets", e);
        }
    }

    private void closeIf(Predicate<Login> hasEnded) {
        sockets.forEach((socket, login) -> {
            if (hasEnded.test(login)) {
                close(socket);
            }
        });
    }

    private static void close(Socket socket) {
        try {
            socket.close();
        } catch (IOException e) {
            Sessions.log(Level.DEBUG, "klatch: cannot close a WebSocket", e);
        }
    }
}
