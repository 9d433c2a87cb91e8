package klatch.tomcat;

import static klatch.manager.ManagerSettings.require;

import jakarta.servlet.SessionTrackingMode;
import java.io.Serializable;
import java.lang.reflect.Method;
import org.apache.catalina.Container;
import org.apache.catalina.Context;
import org.apache.catalina.SessionIdGenerator;
import org.apache.catalina.Valve;
import org.apache.catalina.authenticator.SavedRequest;
import org.apache.catalina.authenticator.SingleSignOn;
import org.apache.catalina.connector.Request;
import org.apache.catalina.util.ServerInfo;
import org.apache.catalina.util.StandardSessionIdGenerator;
import org.apache.catalina.valves.PersistentValve;

/**
 * Stops the application from starting with a version or setting of Tomcat that klatch does not support. Without this
 * check, such a setting would be silently ignored, or make requests fail. The class also bridges the differences
 * between the supported versions of Tomcat.
 */
final class Compatibility {
    static final String TOMCATS = "Tomcat 9 (9.0.67 or later), 10.1 or 11";

    private static final int MIN_ID_BYTES = 16;
    /**
     * The largest value of Tomcat's setting sessionIdLength, which is the number of random bytes in a session's secret.
     * The secret has these bytes in hex, followed by a hash of the application's name. With more bytes, it would be
     * longer than klatch allows.
     */
    private static final int MAX_ID_BYTES = 50;

    private Compatibility() {}

    /**
     * Throws IllegalArgumentException, with the reason, if klatch does not support this Tomcat or one of its settings.
     */
    static void check(KlatchManager manager) {
        require(
                Serializable.class.isAssignableFrom(SavedRequest.class),
                ServerInfo.getServerInfo() + " is too old: its servers cannot share a FORM login. Use " + TOMCATS);
        require(
                manager.getMaxActiveSessions() < 0,
                "maxActiveSessions is not supported, because no server has all sessions. Use cacheSize or a quota");
        require(
                !KlatchSession.checksActivity(manager),
                "sessionActivityCheck is not supported, because the cluster decides when a session is idle. Turn it off");
        SessionIdGenerator generator = manager.getSessionIdGenerator();
        require(
                generator.getClass() == StandardSessionIdGenerator.class,
                "a custom SessionIdGenerator is not supported, because an ID must be random");
        require(
                generator.getSessionIdLength() >= MIN_ID_BYTES && generator.getSessionIdLength() <= MAX_ID_BYTES,
                "sessionIdLength must be from " + MIN_ID_BYTES + " to " + MAX_ID_BYTES);
        Context context = manager.getContext();
        require(
                !context.getServletContext().getEffectiveSessionTrackingModes().contains(SessionTrackingMode.SSL),
                "the tracking mode SSL is not supported, because a TLS session belongs to one server");
        for (Container container = context; container != null; container = container.getParent()) {
            for (Valve valve : container.getPipeline().getValves()) {
                require(isSupported(valve), valve.getClass().getName() + " is not supported. Remove that valve");
            }
        }
    }

    /**
     * Makes a request forget its session. It uses reflection, because Request.recycleSessionInfo is protected in older
     * versions of Tomcat, such as 9.0.83 and 11.0.0.
     */
    static void recycleSessionInfo(Request request) {
        try {
            Method method = Request.class.getDeclaredMethod("recycleSessionInfo");
            method.setAccessible(true);
            method.invoke(request);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("requestUriIgnorePattern needs " + TOMCATS, e);
        }
    }

    private static boolean isSupported(Valve valve) {
        return !(valve instanceof SingleSignOn
                || valve instanceof PersistentValve
                || valve.getClass().getName().startsWith("org.apache.catalina.ha."));
    }
}
