package klatch.tomcat;

import jakarta.servlet.http.HttpSessionBindingEvent;
import jakarta.servlet.http.HttpSessionBindingListener;
import jakarta.servlet.http.HttpSessionEvent;
import jakarta.servlet.http.HttpSessionListener;
import java.util.Arrays;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.catalina.Context;
import org.apache.catalina.session.StandardSession;

/**
 * Closes the authenticated WebSockets of an ended session, as the Jakarta WebSocket specification demands (7.2).
 *
 * <p>Up to 11.0.24, Tomcat closes them with a session listener. Later versions use a session attribute that is a
 * binding listener. Tomcat 9 and 10.1 have made the same change.
 *
 * <p>When a session ends, klatch calls the application's listeners on only one server. That is not enough for Tomcat's
 * listener, because a server can close only its own sockets. So each server calls it through this class.
 */
final class WebSockets {
    private static final String PACKAGE = "org.apache.tomcat.websocket.server.";
    private static final String LISTENER = PACKAGE + "WsSessionListener";
    /**
     * The class of the binding listener with which newer Tomcats close WebSockets. Tomcat also uses the class name as
     * the name of the listener's session attribute. The listener contains the value of the session's cookie, so it must
     * never be saved in klatch.
     */
    static final String ATTRIBUTE = PACKAGE + "WsHttpSessionBindingListener";

    private WebSockets() {}

    /**
     * Reports whether klatch cannot close this Tomcat's WebSockets, because Tomcat has neither of the two listener
     * classes that klatch calls for that. The result is false if Tomcat has no WebSocket support.
     */
    static boolean hasUnknownCloser() {
        return exists(PACKAGE + "WsServerContainer") && !exists(LISTENER) && !exists(ATTRIBUTE);
    }

    private static boolean exists(String className) {
        return WebSockets.class.getResource("/" + className.replace('.', '/') + ".class") != null;
    }

    /** Reports whether a listener is the one with which Tomcat closes a session's WebSockets. */
    static boolean isCloser(Object listener) {
        return listener.getClass().getName().equals(LISTENER);
    }

    /** Returns all listeners of an application, including Tomcat's own. */
    static Stream<Object> listenersOf(Context context) {
        return Stream.of(context.getApplicationLifecycleListeners(), context.getApplicationEventListeners())
                .filter(Objects::nonNull)
                .flatMap(Arrays::stream);
    }

    /** Closes the session's WebSockets, which were opened under the given session IDs. */
    static void close(KlatchSession session, Set<String> socketIds) {
        var attribute = (HttpSessionBindingListener) session.socketCloser.get();
        if (attribute != null) {
            attribute.valueUnbound(new HttpSessionBindingEvent(session.getSession(), ATTRIBUTE, attribute));
        }
        for (String id : socketIds) {
            // Tomcat's listener finds sockets by the ID that the session had when the WebSocket was opened. The
            // session's ID may have changed since, so pass the listener a dummy session with the ID from that time.
            var named = new StandardSession(null);
            named.setId(id, false);
            listenersOf(session.getManager().getContext())
                    .filter(WebSockets::isCloser)
                    .forEach(closer -> ((HttpSessionListener) closer).sessionDestroyed(new HttpSessionEvent(named)));
        }
    }
}
