package klatch.tomcat;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import klatch.client.Client;
import klatch.client.ClientHealth;
import klatch.client.ClientSettings;
import klatch.client.KlatchException;
import klatch.client.TraceContext;
import klatch.common.Deserializer;
import klatch.common.Key;
import klatch.common.KnownIds;
import klatch.common.Names;
import klatch.common.UserAttributes;
import klatch.common.UserIndex;
import klatch.common.Warnings;
import klatch.servlet.PathPrefixes;
import klatch.servlet.RememberCookies;
import klatch.session.Engine;
import org.apache.catalina.Container;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.LifecycleState;
import org.apache.catalina.Pipeline;
import org.apache.catalina.Session;
import org.apache.catalina.connector.CoyoteAdapter;
import org.apache.catalina.connector.Request;
import org.apache.catalina.session.ManagerBase;
import org.apache.juli.logging.Log;
import org.apache.tomcat.util.descriptor.web.LoginConfig;
import org.apache.tomcat.util.threads.TaskThreadFactory;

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
    private static final Pattern COOKIE = Pattern.compile("([0-9A-F]{32,100})([^.]*)(\\..*)?");
    private static final int TIMER_THREADS = 8;

    /**
     * The framework's name, which is sent with each save. The nodes use it to suggest lock paths in the syntax of
     * Tomcat or of Spring Boot.
     */
    final String framework;

    final SessionCache cache = new SessionCache(this, sessions);
    final LockWaiters lockWaiters = new LockWaiters(this);
    final KnownIds knownIds = new KnownIds();
    private final List<String> invalidAttributes = new ArrayList<>();
    private final ClientSettings clientSettings = new ClientSettings();

    private String route;
    private String application;
    private String serialFilter;
    private String onUnreadable;
    private String lockPaths;
    private String noLockPaths;
    private PathPrefixes locked;
    private PathPrefixes exempt;
    private String requestUriIgnorePattern;
    private Pattern ignoredUris;
    private int cacheSize = 10_000;
    private String userAttribute;
    /** The application's name while the manager runs, and otherwise null. */
    private volatile String claimedName;

    Client client;
    Decoder decoder;
    boolean ignoresUnreadable;
    UserAttributes users;
    UserIndex userIndex;
    RememberCookies rememberCookies;
    Warnings warnings;
    Engine engine;
    CommitHook.Fields responseFields;
    Listeners listeners;
    ScheduledThreadPoolExecutor timers;
    private KlatchValve valve;
    private HealthRegistration jmx;
    private String logSuffix;
    String secretSuffix;

    /** Creates a manager with the default settings. */
    public KlatchManager() {
        this("tomcat");
    }

    private KlatchManager(String framework) {
        this.framework = framework;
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
        clientSettings.nodes = nodes;
    }

    /** Sets the API token, which must allow writes. The default is $KLATCH_TOKEN, or the file $KLATCH_TOKEN_FILE. */
    public void setToken(String token) {
        clientSettings.token = token;
    }

    /** Sets a PEM file with the certificates to trust. The default is $KLATCH_CA, or else the JVM's trust store. */
    public void setCa(String ca) {
        clientSettings.ca = ca;
    }

    /** Sets for how many seconds a call is retried. The default is 10. */
    public void setTimeout(int timeout) {
        clientSettings.timeoutSeconds = timeout;
    }

    /**
     * Sets whether to also use the cluster's members that are not listed in {@code nodes}. The default is
     * $KLATCH_DISCOVERY, or else "true".
     */
    public void setDiscovery(String discovery) {
        clientSettings.discovery = discovery;
    }

    /** Returns the state of the connection to the cluster, or null before the first start. */
    public ClientHealth getHealth() {
        return client;
    }

    /**
     * Sets the path prefixes within the application whose requests lock their session. Each may have a method, as in
     * "/cart, POST /".
     */
    public void setLockPaths(String paths) {
        lockPaths = paths;
    }

    /** Sets the path prefixes that are exempt from lockPaths. Their requests use the session without locking it. */
    public void setNoLockPaths(String paths) {
        noLockPaths = paths;
    }

    /**
     * Sets a regular expression for the requests that run without a session, such as those for public images. It must
     * match the whole decoded and normalized URI, which has the context path, but no path parameters or query.
     */
    public void setRequestUriIgnorePattern(String pattern) {
        requestUriIgnorePattern = firstSet(pattern);
    }

    /** Sets the cookie's suffix for a sticky load balancer. The default is the engine's jvmRoute. */
    public void setRoute(String route) {
        this.route = firstSet(route);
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
        this.userAttribute = userAttribute;
    }

    /**
     * Restricts deserialization with a pattern in the syntax of jdk.serialFilter. A JVM-wide jdk.serialFilter still
     * applies in addition.
     */
    public void setSerialFilter(String serialFilter) {
        this.serialFilter = serialFilter;
    }

    /**
     * Sets what happens if a stored attribute cannot be deserialized, as after a change of its class. The default,
     * "invalidate", ends the session. With "ignore", the attribute reads as absent.
     */
    public void setOnUnreadable(String action) {
        onUnreadable = firstSet(action);
    }

    /** Sets how many sessions this server keeps in memory between requests. The default is 10,000. */
    public void setCacheSize(int cacheSize) {
        this.cacheSize = cacheSize;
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
        return route == null ? firstSet(super.getJvmRoute()) : route;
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
            applySettings();
            claimedName = Applications.nameOf(getContext(), firstSet(application));
            Applications.requireUnique(this, claimedName);
            logSuffix = " (application \"" + claimedName + "\" at " + Applications.locationOf(getContext()) + ")";
            clientSettings.application = Names.ofUser(claimedName);
            client = new Client(clientSettings, this::logForClient);
        } catch (IllegalArgumentException e) {
            claimedName = null;
            throw new LifecycleException("klatch: " + e.getMessage(), e);
        }
        ClassLoader loader = getContext().getLoader().getClassLoader();
        client.tracing.start(loader);
        userIndex = new UserIndex(
                client,
                users,
                () -> hasContainerLogin() || UserIndex.hasSecurityFramework(loader),
                nameOf("userAttribute", "klatch.user-attribute"));
        rememberCookies = new RememberCookies(client, claimedName, loader, warnings);
        Container host = getContext().getParent();
        secretSuffix = "-" + Key.hash(claimedName);
        timers = new ScheduledThreadPoolExecutor(
                TIMER_THREADS, new TaskThreadFactory("klatch-session-", true, Thread.NORM_PRIORITY));
        timers.setRemoveOnCancelPolicy(true);
        engine = new Engine(() -> client, this::logForClient, warnings, timers, "tomcat" + secretSuffix);
        listeners = new Listeners(this);
        timers.scheduleWithFixedDelay(
                listeners::checkWebSockets, WebSockets.CHECK_SECONDS, WebSockets.CHECK_SECONDS, TimeUnit.SECONDS);
        jmx = new HealthRegistration(getContext(), client);
        valve = new KlatchValve(this);
        synchronized (host.getPipeline()) { // applications may start in parallel
            // addValve makes the new valve visible to running requests before it links the valve to its successor in
            // the pipeline. So set the successor first, or such a request would find none.
            valve.setNext(host.getPipeline().getBasic());
            host.getPipeline().addValve(valve);
        }
        setState(LifecycleState.STARTING);
    }

    /** Reports whether web.xml declares a login, or the roles for one with request.login. */
    private boolean hasContainerLogin() {
        LoginConfig login = getContext().getLoginConfig();
        String method = login == null ? null : login.getAuthMethod();
        return (method != null && !method.equals("NONE")) || getContext().findSecurityRoles().length > 0;
    }

    /** Returns a setting's name as the application spells it: as an attribute of the Manager element, or a property. */
    String nameOf(String attribute, String property) {
        return framework.equals("tomcat") ? attribute : property;
    }

    private void applySettings() {
        Compatibility.check(this);
        Compatibility.require(
                invalidAttributes.isEmpty(), "unknown or invalid attributes of <Manager>: " + invalidAttributes);
        Compatibility.require(cacheSize >= 0, "cacheSize must not be negative");
        locked = new PathPrefixes("lockPaths", lockPaths);
        exempt = new PathPrefixes("noLockPaths", noLockPaths);
        ignoresUnreadable = Deserializer.ignoresUnreadable(onUnreadable);
        String user = firstSet(userAttribute);
        Compatibility.require(
                user == null
                        || UserAttributes.candidates(user).stream()
                                .anyMatch(name -> willAttributeDistribute(name, null)),
                "sessionAttributeNameFilter must include userAttribute");
        try {
            ignoredUris = requestUriIgnorePattern == null ? null : Pattern.compile(requestUriIgnorePattern);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("requestUriIgnorePattern: " + e.getMessage(), e);
        }
        responseFields = new CommitHook.Fields(org.apache.coyote.Response.class);
        warnings = new Warnings((level, text, cause) -> getContext().getLogger().warn(text));
        if (WebSockets.hasUnknownCloser()) {
            warnings.unknownWebSockets();
        }
        users = new UserAttributes(user, List.of(UserAttributes.SPRING, UserAttributes.SHIRO), warnings);
        decoder = new Decoder(
                this, Objects.toString(firstSet(serialFilter), ""), getSessionAttributeValueClassNamePattern());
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
            cache.close();
            timers.shutdownNow();
            jmx.close();
            client.close();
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
        Key key = keyOf(cookie);
        if (key == null || !getState().isAvailable()) {
            return null;
        }
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.manager == this) {
            return exchange.find(key);
        }
        return isChoosingContext() ? cache.get(key) : cache.load(key);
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
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.manager != this) {
            throw new IllegalStateException("klatch does not support sessions in a cross-context dispatch");
        }
        var session = new KlatchSession(this, new State(newKey(), null));
        if (exchange != null) {
            exchange.adopt(session);
        }
        return session;
    }

    @Override
    public String rotateSessionId(Session session) {
        Key key = newKey();
        ((KlatchSession) session).rotate(key);
        return key.cookie();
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
        if (!getState().isAvailable()) {
            return;
        }
        // Spring Boot may still be creating its beans, so leave OpenTelemetry alone. See Tracing.start.
        TraceContext.NONE.run(() -> {
            listeners.poll();
            cache.maintain(cacheSize);
        });
    }

    /** Runs code that may call the application, with the application's class loader. */
    void runInApplication(Runnable code) {
        Thread thread = Thread.currentThread();
        ClassLoader loader = thread.getContextClassLoader();
        thread.setContextClassLoader(getContext().getLoader().getClassLoader());
        try {
            code.run();
        } finally {
            thread.setContextClassLoader(loader);
        }
    }

    /**
     * Writes a message from klatch's client to Tomcat's log. It adds the application's name, because all applications
     * of a host share one log file.
     */
    void logForClient(Level level, String text, Throwable cause) {
        String message = text + logSuffix;
        Log logger = getContext().getLogger();
        if (level == Level.ERROR) {
            logger.error(message, cause);
        } else if (level == Level.WARNING) {
            logger.warn(message, cause);
        } else if (level == Level.INFO) {
            logger.info(message, cause);
        } else {
            logger.debug(message, cause);
        }
    }

    /**
     * Returns the key for a session cookie's value, or null if the value is malformed or another application's. The
     * value may end in any server's jvmRoute; the key's cookie gets this server's instead.
     */
    Key keyOf(String cookie) {
        Matcher match = COOKIE.matcher(Objects.toString(cookie, ""));
        if (!match.matches() || !match.group(2).equals(secretSuffix)) {
            return null;
        }
        String secret = match.group(1) + secretSuffix;
        String ownRoute = getJvmRoute();
        return new Key(ownRoute == null ? secret : secret + "." + ownRoute, secret, Key.hash(secret));
    }

    /** Returns a random key for a new session, or for a change of a session's ID. */
    private Key newKey() {
        Supplier<Key> random = () -> keyOf(generateSessionId().split("\\.")[0] + secretSuffix);
        boolean temporary = Exchange.current() != null && Exchange.current().ignored;
        return temporary ? random.get() : engine.drawKey(random);
    }

    boolean ignores(String uri) {
        return ignoredUris != null && ignoredUris.matcher(uri).matches();
    }

    boolean locks(String method, String path, String uri) {
        return locked.selects(method, path, uri, exempt);
    }

    int timeoutSeconds() {
        return clientSettings.timeoutSeconds;
    }

    private static String firstSet(String... values) {
        for (String value : values) {
            if (value != null && !value.isBlank()) {
                return value.strip();
            }
        }
        return null;
    }
}
