package klatch.tomcat;

import jakarta.servlet.SessionTrackingMode;
import org.apache.catalina.Container;
import org.apache.catalina.Context;
import org.apache.catalina.SessionIdGenerator;
import org.apache.catalina.Valve;
import org.apache.catalina.authenticator.SingleSignOn;
import org.apache.catalina.util.StandardSessionIdGenerator;
import org.apache.catalina.valves.PersistentValve;

/** Refuses the settings of Tomcat that klatch cannot honor, which would otherwise be ignored or fail a request. */
final class Compatibility {
    private static final int MIN_ID_BYTES = 16;
    /** With the hash of the application's name, this makes the longest secret that klatch accepts. */
    private static final int MAX_ID_BYTES = 50;

    private Compatibility() {}

    /** Throws IllegalArgumentException with the reason. */
    static void check(KlatchManager manager) {
        require(
                manager.getMaxActiveSessions() < 0,
                "maxActiveSessions is not supported, because no server has all sessions. Use cacheSize or a quota");
        require(
                !new KlatchSession(manager, null).checksActivity(),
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

    private static boolean isSupported(Valve valve) {
        return !(valve instanceof SingleSignOn
                || valve instanceof PersistentValve
                || valve.getClass().getName().startsWith("org.apache.catalina.ha."));
    }

    static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }
}
