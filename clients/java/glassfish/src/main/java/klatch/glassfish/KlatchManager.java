package klatch.glassfish;

import com.sun.enterprise.web.WebModule;
import jakarta.servlet.http.HttpServletRequest;
import klatch.common.Key;
import klatch.manager.Exchange;
import klatch.manager.SharedSession;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.Session;
import org.apache.catalina.connector.Request;
import org.apache.catalina.session.StandardManager;

/**
 * GlassFish's session manager for an application that uses klatch. It extends the standard manager, because GlassFish
 * gives only that one a periodic call, and the changes of the session timeout.
 */
final class KlatchManager extends StandardManager {
    /** The attribute of the ServletContext that has the application's {@link GlassFishManager}. */
    static final String ATTRIBUTE = KlatchManager.class.getName();

    private static final int MAINTENANCE_SECONDS = 10;

    final GlassFishManager shared;

    private final String application;
    private final KlatchValve valve = new KlatchValve(this);

    private KlatchManager(WebModule module, Descriptor descriptor, String application) {
        super();
        this.application = application;
        shared = new GlassFishManager(module, descriptor.storedNames, sessions);
    }

    /**
     * Connects to klatch, and replaces the manager of an application that is starting.
     *
     * @throws IllegalArgumentException with the reason, if a setting is invalid
     */
    static void install(WebModule module, Descriptor descriptor, String application) throws LifecycleException {
        var manager = new KlatchManager(module, descriptor, application);
        var replaced = (StandardManager) module.getManager();
        replaced.start(); // setManager stops it, and would log an error if it had not started
        manager.shared.configure(descriptor.settings);
        manager.shared.start(application, module.getParent().getName() + manager.shared.contextRoot());
        manager.shared.running = true;

        module.setManager(manager);
        manager.setMaxInactiveIntervalSeconds(replaced.getMaxInactiveIntervalSeconds());
        module.setBackgroundProcessorDelay(MAINTENANCE_SECONDS);
        module.setManagerChecksFrequency(1);
        module.getServletContext().setAttribute(ATTRIBUTE, manager.shared);
        manager.valve.addTo(module.getParent());
    }

    /** Returns what {@link #getName} returns while the manager of the application with that name runs. */
    static String nameFor(String application) {
        return "KlatchManager[" + application + "]";
    }

    @Override
    public String getName() {
        return nameFor(shared.running ? application : "");
    }

    @Override
    public void load() {
        // Requests load their sessions.
    }

    /** Disconnects when the application stops. That leaves no session in memory for the superclass to end. */
    @Override
    protected void unload(boolean expire, boolean shutdown) {
        if (shared.running) {
            shared.running = false;
            valve.removeFrom(getContainer().getParent());
            shared.stop();
        }
    }

    @Override
    public void processExpires() {
        shared.maintain();
    }

    @Override
    public Session findSession(String cookie) {
        Key key = shared.keyOf(cookie);
        return key == null || !shared.running ? null : unwrap(shared.find(key));
    }

    /**
     * Returns a request's session. The first call comes before any valve has run. The result is then null, because
     * {@link KlatchValve} has yet to decide whether to load the session, and whether to lock it.
     */
    @Override
    public Session findSession(String cookie, HttpServletRequest request) {
        Key key = shared.keyOf(cookie);
        Exchange exchange = KlatchValve.exchangeOf((Request) request);
        return key == null || exchange == null ? null : unwrap(exchange.find(key));
    }

    /** GlassFish goes on to call setId on the session, but {@link KlatchSession} ignores that ID. */
    @Override
    public Session createEmptySession() {
        return unwrap(shared.create());
    }

    @Override
    public void changeSessionId(Session session) {
        ((KlatchSession) session).shared().changeId();
    }

    @Override
    public void checkSessionAttribute(String name, Object value) {
        if (shared.mayStore(name)) {
            super.checkSessionAttribute(name, value);
        }
    }

    private static Session unwrap(SharedSession session) {
        return session == null ? null : (Session) session.container;
    }
}
