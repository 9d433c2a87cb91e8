package klatch.spring.session;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import klatch.client.KlatchException;
import klatch.common.ListenerQueue;
import org.springframework.context.ApplicationListener;
import org.springframework.session.web.socket.events.SessionConnectEvent;
import org.springframework.session.web.socket.server.SessionRepositoryMessageInterceptor;
import org.springframework.web.socket.CloseStatus;
import org.springframework.web.socket.WebSocketSession;

/**
 * Closes a user's WebSockets when their session ends, if the application uses Spring Session's support for WebSockets.
 * Spring itself closes a socket only if the socket's server receives an event with the session's ID. But klatch
 * publishes each event on only one server, and the event often has only a hash of the ID. So each server regularly asks
 * the cluster which of its sockets' sessions are gone.
 */
final class WebSockets implements ApplicationListener<SessionConnectEvent> {
    private static final int CHECK_SECONDS = 5;

    private final Sessions sessions;
    /** The hash of each socket's session. */
    private final Map<WebSocketSession, String> sockets = new ConcurrentHashMap<>();

    WebSockets(Sessions sessions) {
        this.sessions = sessions;
        sessions.timers.scheduleWithFixedDelay(this::check, CHECK_SECONDS, CHECK_SECONDS, TimeUnit.SECONDS);
    }

    @Override
    public void onApplicationEvent(SessionConnectEvent event) {
        WebSocketSession socket = event.getWebSocketSession();
        String id = SessionRepositoryMessageInterceptor.getSessionId(socket.getAttributes());
        if (id != null && socket.getPrincipal() != null) {
            sockets.put(socket, sessions.keyOf(id).id());
        }
    }

    private void check() {
        try {
            sockets.keySet().removeIf(socket -> !socket.isOpen());
            List<String> hashes = List.copyOf(Set.copyOf(sockets.values()));
            // Ask about the sessions with a claim on the ListenerQueue, whose reply lists the missing sessions under
            // "gone". An ended session that still waits in that queue is not listed there. The claim publishes such a
            // session's event and takes the session off the queue, so the next run of this method finds it gone.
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
            sessions.report(e);
        } catch (RuntimeException e) {
            // An exception that escaped would end these checks for good, without a log entry.
            Sessions.log(Level.ERROR, "klatch: cannot check the sessions of WebSockets", e);
        }
    }

    private static void close(WebSocketSession socket) {
        try {
            socket.close(CloseStatus.POLICY_VIOLATION);
        } catch (IOException e) {
            Sessions.log(Level.DEBUG, "klatch: cannot close a WebSocket", e);
        }
    }
}
