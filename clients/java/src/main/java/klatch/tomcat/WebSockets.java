package klatch.tomcat;

import jakarta.servlet.http.HttpSessionEvent;
import jakarta.servlet.http.HttpSessionListener;
import org.apache.catalina.session.StandardSession;

/** Closes the authenticated WebSockets of an ended session, as the Jakarta WebSocket specification demands (7.2). */
final class WebSockets {
    /** How often to look for the end of a session that has opened one. */
    static final int CHECK_SECONDS = 5;

    private WebSockets() {}

    /** Reports whether a listener is the one with which Tomcat closes them. Unlike others, it runs on every server. */
    static boolean isCloser(Object listener) {
        return listener.getClass().getName().equals("org.apache.tomcat.websocket.server.WsSessionListener");
    }

    static void close(KlatchSession session) {
        for (String id : session.socketIds) {
            var named = new StandardSession(null); // the session's ID may have changed since the handshake
            named.setId(id, false);
            Listeners.declaredIn(session.klatch.getContext())
                    .filter(WebSockets::isCloser)
                    .forEach(closer -> ((HttpSessionListener) closer).sessionDestroyed(new HttpSessionEvent(named)));
        }
    }
}
