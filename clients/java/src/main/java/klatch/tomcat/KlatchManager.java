package klatch.tomcat;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import klatch.client.ClientHealth;
import klatch.client.KlatchException;
import klatch.common.Key;
import klatch.manager.Exchange;
import klatch.manager.ManagerSettings;
import klatch.manager.SharedSession;
import org.apache.catalina.Container;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.LifecycleState;
import org.apache.catalina.Pipeline;
import org.apache.catalina.Session;
import org.apache.catalina.connector.CoyoteAdapter;
import org.apache.catalina.connector.Request;
import org.apache.catalina.session.ManagerBase;

/**
 * Keeps an application's sessions in a klatch cluster. Add it to the application's {@code META-INF/context.xml}:
 *
 * <pre>{@code
 * <Manager className="klatch.tomcat.KlatchManager" application="shop" nodes="http://127.0.0.1:7070"/>
 * }</pre>
 *
 * <p>The setters are the element's attributes, and take effect at the next start. Null or blank selects the default.
 * The manager installs its own valve. Its statistics cover only the sessions that this server has cached.
 */
public final class KlatchManager extends ManagerBase {
    final TomcatManager shared;
    CommitHook.Fields responseFields;

    private final ManagerSettings settings = new ManagerSettings();
    private final List<String> invalidAttributes = new ArrayList<>();
    private String route;
    private String application;
    /** The application's name while the manager runs, and otherwise null. */
    private volatile String claimedName;

    private KlatchValve valve;

    /** Creates a manager with the default settings. */
    public KlatchManager() {
        this("tomcat");
    }

    private KlatchManager(String framework) {
        shared = new TomcatManager(this, framework, sessions);
        setProcessExpiresFrequency(1);
    }

    /**
     * Returns a manager for an application that is configured by Spring Boot's properties. This method is public only
     * so that the package {@code klatch.spring} can call it.
     */
    public static KlatchManager forSpringBoot() {
        return new KlatchManager("spring-boot");
    }

    /** Sets the nodes' URLs, separated by commas. The default is $KLATCH_NODES, or else http://127.0.0.1:7070. */
    public void setNodes(String nodes) {
        settings.client.nodes = nodes;
    }

    /** Sets the API token, which must allow writes. The default is $KLATCH_TOKEN, or the file $KLATCH_TOKEN_FILE. */
    public void setToken(String token) {
        settings.client.token = token;
    }

    /** Sets a PEM file with the certificates to trust. The default is $KLATCH_CA, or else the JVM's trust store. */
    public void setCa(String ca) {
        settings.client.ca = ca;
    }

    /** Sets for how many seconds a call is retried. The default is 10. */
    public void setTimeout(int timeout) {
        settings.client.timeoutSeconds = timeout;
    }

    /**
     * Sets whether to also use the cluster's members that are not listed in {@code nodes}. The default is
     * $KLATCH_DISCOVERY, or else "true".
     */
    public void setDiscovery(String discovery) {
        settings.client.discovery = discovery;
    }

    /** Returns the state of the connection to the cluster, or null before the first start. */
    public ClientHealth getHealth() {
        return shared.client;
    }

    /**
     * Sets the path prefixes within the application whose requests lock their session. Each may have a method, as in
     * "/cart, POST /".
     */
    public void setLockPaths(String paths) {
        settings.lockPaths = paths;
    }

    /** Sets the path prefixes that are exempt from lockPaths. Their requests use the session without locking it. */
    public void setNoLockPaths(String paths) {
        settings.noLockPaths = paths;
    }

    /**
     * Sets a regular expression for the requests that run without a session, such as those for public images. It must
     * match the whole decoded and normalized URI, which has the context path, but no path parameters or query.
     */
    public void setRequestUriIgnorePattern(String pattern) {
        settings.requestUriIgnorePattern = pattern;
    }

    /** Sets the cookie's suffix for a sticky load balancer. The default is the engine's jvmRoute. */
    public void setRoute(String route) {
        this.route = ManagerSettings.stripToNull(route);
    }

    /**
     * Sets the name that separates this application's sessions from those of other applications. A root application
     * must set a name. For any other application, the default is the context path, such as "/shop". On a virtual host
     * other than the default host, the host's name comes before that path.
     */
    public void setApplication(String application) {
        this.application = application;
    }

    /**
     * Sets the session attribute that names the logged-in user, in place of Spring Security's and Shiro's attributes.
     * The name may be followed by properties: "credential.account" calls getAccount() on the attribute "credential".
     */
    public void setUserAttribute(String userAttribute) {
        settings.userAttribute = userAttribute;
    }

    /**
     * Restricts deserialization with a pattern in the syntax of jdk.serialFilter. A JVM-wide jdk.serialFilter still
     * applies in addition.
     */
    public void setSerialFilter(String serialFilter) {
        settings.serialFilter = serialFilter;
    }

    /**
     * Sets what happens if a stored attribute cannot be deserialized, as after a change of its class. The default,
     * "invalidate", ends the session. With "ignore", the attribute reads as absent.
     */
    public void setOnUnreadable(String action) {
        settings.onUnreadable = action;
    }

    /** Sets how many sessions this server keeps in memory between requests. The default is 10,000. */
    public void setCacheSize(int cacheSize) {
        settings.cacheSize = cacheSize;
    }

    /**
     * Records an unknown or invalid setting, so that the manager refuses to start. Tomcat calls this for each attribute
     * of the Manager element that no setter accepts.
     */
    public boolean setProperty(String name, String value) {
        if (!name.equals("className")) {
            invalidAttributes.add(name);
        }
        return true;
    }

    @Override
    public String getJvmRoute() {
        return route == null ? ManagerSettings.stripToNull(super.getJvmRoute()) : route;
    }

    /** Returns a description that, while the manager runs, includes the application's name. */
    @Override
    public String getName() {
        return "KlatchManager[" + Objects.toString(claimedName, "") + "]";
    }

    @Override
    protected void startInternal() throws LifecycleException {
        super.startInternal();
        try {
            Compatibility.check(this);
            ManagerSettings.require(
                    invalidAttributes.isEmpty(), "unknown or invalid attributes of <Manager>: " + invalidAttributes);
            responseFields = new CommitHook.Fields(org.apache.coyote.Response.class);
            shared.configure(settings);
            claimedName = Applications.nameOf(getContext(), ManagerSettings.stripToNull(application));
            Applications.requireUnique(this, claimedName);
            shared.start(claimedName, Applications.locationOf(getContext()));
        } catch (IllegalArgumentException e) {
            claimedName = null;
            throw new LifecycleException("klatch: " + e.getMessage(), e);
        }
        if (WebSockets.hasUnknownCloser()) {
            shared.warnings.unknownWebSockets();
        }
        Container host = getContext().getParent();
        valve = new KlatchValve(this);
        synchronized (host.getPipeline()) { // applications may start in parallel
            // addValve makes the new valve visible to running requests before it links the valve to its successor in
            // the pipeline. So set the successor first, or such a request would find none.
            valve.setNext(host.getPipeline().getBasic());
            host.getPipeline().addValve(valve);
        }
        setState(LifecycleState.STARTING);
    }

    @Override
    protected void stopInternal() throws LifecycleException {
        setState(LifecycleState.STOPPING);
        claimedName = null;
        if (valve != null) {
            Pipeline pipeline = getContext().getParent().getPipeline();
            synchronized (pipeline) {
                pipeline.removeValve(valve);
            }
            valve = null;
            shared.stop();
        }
        super.stopInternal();
    }

    /** Does nothing: requests load their sessions. */
    @Override
    public void load() {}

    /** Does nothing: requests save their sessions. */
    @Override
    public void unload() {}

    /**
     * Returns the session with the given cookie value, or null. That takes a call to klatch, unless the calling
     * thread's request has already loaded the session.
     *
     * @throws KlatchException if the call fails. The method does not throw IOException, because Tomcat would take that
     *     to mean "no session".
     */
    @Override
    public Session findSession(String cookie) {
        Key key = shared.keyOf(cookie);
        if (key == null || !getState().isAvailable()) {
            return null;
        }
        boolean onlyCached = !shared.ownsCurrentRequest() && isChoosingContext();
        SharedSession session = onlyCached ? shared.cache.get(key) : shared.find(key);
        return session == null ? null : (Session) session.container;
    }

    /**
     * Reports whether the caller of findSession is Tomcat's connector, which looks sessions up to choose among several
     * session cookies, or among the versions of a parallel deployment.
     *
     * <p>findSession gives the connector only the sessions in memory. The connector also looks up the sessions of
     * requests that match requestUriIgnorePattern, and those must cause no call to klatch. If it picks the wrong cookie
     * as a result, {@link Exchange#load} corrects that later.
     */
    private static boolean isChoosingContext() {
        return StackWalker.getInstance()
                .walk(frames -> frames.map(StackWalker.StackFrame::getClassName)
                        .filter(name ->
                                !name.equals(KlatchManager.class.getName()) && !name.equals(Request.class.getName()))
                        .limit(1)
                        .anyMatch(CoyoteAdapter.class.getName()::equals));
    }

    /**
     * Creates a session with a new random ID. klatch stores it when the request saves. Tomcat goes on to call setId on
     * the session, sometimes with the ID from the browser's cookie, but {@link KlatchSession} ignores that ID.
     */
    @Override
    public Session createEmptySession() {
        return (Session) shared.create().container;
    }

    @Override
    public String rotateSessionId(Session session) {
        return ((KlatchSession) session).shared().changeId();
    }

    /**
     * Always fails. The caller must not choose a session's ID, because the manager could not be sure that it is random.
     */
    @Override
    public void changeSessionId(Session session, String newId) {
        throw new UnsupportedOperationException("klatch chooses session IDs and routes; remove JvmRouteBinderValve");
    }

    /** Trims the cache, and calls the listeners of ended sessions. */
    @Override
    public void processExpires() {
        shared.maintain();
    }

    /** Returns the random part of a new session ID. */
    String randomId() {
        return generateSessionId().split("\\.")[0];
    }

    /** Returns the setting sessionAttributeValueClassNameFilter, or null. */
    Pattern allowedClasses() {
        return getSessionAttributeValueClassNamePattern();
    }
}
