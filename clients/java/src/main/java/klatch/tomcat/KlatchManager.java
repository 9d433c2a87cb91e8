package klatch.tomcat;

import java.security.SecureRandom;
import java.util.Comparator;
import java.util.HexFormat;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.catalina.Container;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.LifecycleState;
import org.apache.catalina.Pipeline;
import org.apache.catalina.Session;
import org.apache.catalina.session.ManagerBase;
import org.apache.tomcat.util.threads.TaskThreadFactory;

/**
 * Keeps an application's sessions in a klatch cluster. Add it to {@code context.xml}:
 *
 * <pre>{@code <Manager className="klatch.tomcat.KlatchManager" nodes="http://127.0.0.1:7070"/>}</pre>
 *
 * <p>The setters are the element's attributes, and take effect at the next start. Null or blank selects the default.
 * The manager installs its own valve. Its statistics cover only the sessions that this server has cached.
 */
public final class KlatchManager extends ManagerBase {
    private static final int MAX_DRAWS = 16;
    private static final Pattern COOKIE = Pattern.compile("([0-9A-F]{32})([^.]*)(\\..*)?");
    private static final int RENEWAL_THREADS = 8;

    private final SecureRandom random = new SecureRandom();
    private final ClientSettings clientSettings = new ClientSettings();

    private String route;
    private String application;
    private String serialFilter;
    private List<String> lockPaths = List.of();
    private String requestUriIgnorePattern;
    private Pattern ignoredUris;
    private int cacheSize = 10_000;
    String userAttribute;

    Client client;
    Codec codec;
    Listeners listeners;
    ScheduledThreadPoolExecutor renewals;
    private KlatchValve valve;
    private HealthRegistration jmx;
    private String secretSuffix;

    /** Creates a manager with the default settings. */
    public KlatchManager() {
        setProcessExpiresFrequency(1);
    }

    /** Sets the nodes' URLs, separated by commas. The default is $KLATCH_NODES, or else http://127.0.0.1:7070. */
    public void setNodes(String nodes) {
        clientSettings.nodes = nodes;
    }

    /** Sets the API token, which must allow writes. The default is $KLATCH_TOKEN. */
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

    /** Sets whether to use the members that nodes does not name. The default is $KLATCH_DISCOVERY, or else "true". */
    public void setDiscovery(String discovery) {
        clientSettings.discovery = discovery;
    }

    /** Returns the state of the connection to the cluster, or null before the first start. */
    public ClientHealth getHealth() {
        return client;
    }

    /** Sets the path prefixes within the application, separated by commas, whose requests lock their session. */
    public void setLockPaths(String paths) {
        lockPaths = split(firstSet(paths)).stream()
                .map(path -> path.replaceFirst("/\\*?$", "") + "/")
                .toList();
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

    /** Sets the name that separates this application's sessions from others. The default is the context path. */
    public void setApplication(String application) {
        this.application = application;
    }

    /** Sets the attribute that names the user, ahead of the container's principal. The default is Spring Security's. */
    public void setUserAttribute(String userAttribute) {
        this.userAttribute = userAttribute;
    }

    /** Restricts deserialization with a pattern in the syntax of jdk.serialFilter, which applies as well. */
    public void setSerialFilter(String serialFilter) {
        this.serialFilter = serialFilter;
    }

    /** Sets how many sessions this server keeps in memory between requests. The default is 10,000. */
    public void setCacheSize(int cacheSize) {
        this.cacheSize = cacheSize;
    }

    @Override
    public String getJvmRoute() {
        return route == null ? firstSet(super.getJvmRoute()) : route;
    }

    @Override
    protected void startInternal() throws LifecycleException {
        super.startInternal();
        if (lockPaths.stream().anyMatch(path -> !path.startsWith("/") || path.contains("*"))) {
            throw new LifecycleException("klatch: lockPaths must be prefixes such as /cart, not " + lockPaths);
        }
        try {
            ignoredUris = requestUriIgnorePattern == null ? null : Pattern.compile(requestUriIgnorePattern);
            codec = new Codec(getContext(), Objects.toString(firstSet(serialFilter), ""));
            client = new Client(clientSettings, getContext().getLogger());
        } catch (IllegalArgumentException e) {
            throw new LifecycleException("klatch: " + e.getMessage(), e);
        }
        userAttribute = firstSet(userAttribute, "SPRING_SECURITY_CONTEXT");
        Container host = getContext().getParent();
        String hostName = host.getName().equalsIgnoreCase(getEngine().getDefaultHost()) ? "" : host.getName();
        String name = firstSet(application, hostName + getContext().getPath());
        secretSuffix = name == null ? "" : "-" + Key.hash(name);
        listeners = new Listeners(this, "tomcat" + secretSuffix);
        renewals = new ScheduledThreadPoolExecutor(
                RENEWAL_THREADS, new TaskThreadFactory("klatch-lock-", true, Thread.NORM_PRIORITY));
        renewals.setRemoveOnCancelPolicy(true);
        jmx = new HealthRegistration(getContext(), client);
        valve = new KlatchValve(this);
        synchronized (host.getPipeline()) { // applications may start in parallel
            valve.setNext(host.getPipeline().getBasic()); // addValve would expose it to requests before linking it
            host.getPipeline().addValve(valve);
        }
        setState(LifecycleState.STARTING);
    }

    @Override
    protected void stopInternal() throws LifecycleException {
        setState(LifecycleState.STOPPING);
        if (valve != null) {
            Pipeline pipeline = getContext().getParent().getPipeline();
            synchronized (pipeline) {
                pipeline.removeValve(valve);
            }
            valve = null;
            renewals.shutdownNow();
            jmx.close();
            client.close();
        }
        sessions.clear();
        super.stopInternal();
    }

    /** Does nothing: requests load their sessions. */
    @Override
    public void load() {}

    /** Does nothing: requests save their sessions. */
    @Override
    public void unload() {}

    /** Returns the session with the given cookie value, if a running request has loaded it. */
    @Override
    public Session findSession(String cookie) {
        Key key = keyOf(cookie);
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.manager == this) {
            return exchange.find(key);
        }
        var session = key == null ? null : (KlatchSession) sessions.get(key.cookie());
        return session != null && session.isInUse() && session.getCreationTimeInternal() != 0 ? session : null;
    }

    /** Starts a session, which is saved with the request. It ignores the proposed ID, which comes from a cookie. */
    @Override
    public Session createSession(String proposedId) {
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.manager != this) {
            throw new IllegalStateException("klatch does not support sessions in a cross-context dispatch");
        }
        var session = new KlatchSession(this, newKey());
        View view = session.view();
        view.storedKey = null;
        view.fresh = true;
        session.setNew(true);
        session.setCreationTime(System.currentTimeMillis());
        session.setMaxInactiveInterval(getContext().getSessionTimeout() * 60);
        if (exchange != null) {
            exchange.adopt(session);
        }
        add(session);
        session.tellNew();
        return session;
    }

    @Override
    public String rotateSessionId(Session session) {
        Key key = newKey();
        ((KlatchSession) session).rotate(key);
        return key.cookie();
    }

    /** Always fails, because an ID must be random. */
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
        record Cached(KlatchSession session, long idleMillis) {}
        List<Cached> cache = sessions.values().stream()
                .map(session -> new Cached((KlatchSession) session, session.getIdleTimeInternal()))
                .sorted(Comparator.comparingLong(Cached::idleMillis).reversed())
                .toList();
        for (Cached cached : cache) {
            long maxIdle = TimeUnit.SECONDS.toMillis(cached.session.getMaxInactiveInterval());
            if (sessions.size() > cacheSize || (maxIdle > 0 && cached.idleMillis > maxIdle)) {
                cached.session.evictIfUnused();
            }
        }
        listeners.poll();
    }

    /** Returns a request's view of this JVM's one object for a session, which has yet to be loaded. */
    View open(Key key, Exchange exchange) {
        while (true) {
            var session =
                    (KlatchSession) sessions.computeIfAbsent(key.cookie(), absent -> new KlatchSession(this, key));
            synchronized (session.lock) {
                if (sessions.get(key.cookie()) == session) { // not evicted or rotated meanwhile
                    return session.open(exchange);
                }
            }
        }
    }

    void evict(Key key, KlatchSession session) {
        sessions.remove(key.cookie(), session);
    }

    /** Returns the key for a cookie with any route, or null if the cookie is malformed or another application's. */
    Key keyOf(String cookie) {
        Matcher match = COOKIE.matcher(Objects.toString(cookie, ""));
        if (!match.matches() || !match.group(2).equals(secretSuffix)) {
            return null;
        }
        String secret = match.group(1) + secretSuffix;
        String ownRoute = getJvmRoute();
        return new Key(ownRoute == null ? secret : secret + "." + ownRoute, secret, Key.hash(secret));
    }

    /** Returns a random key, if possible not on a server of the store that is down. */
    private Key newKey() {
        byte[] bytes = new byte[16];
        for (int draws = 1; ; draws++) {
            random.nextBytes(bytes);
            Key key = keyOf(HexFormat.of().withUpperCase().formatHex(bytes) + secretSuffix);
            boolean temporary = Exchange.current() != null && Exchange.current().ignored;
            if (temporary || draws == MAX_DRAWS || client.canStore(key.secret())) {
                return key;
            }
        }
    }

    boolean ignores(String uri) {
        return ignoredUris != null && ignoredUris.matcher(uri).matches();
    }

    boolean locks(String uri) {
        int start = getContext().getPath().length();
        return lockPaths.stream().anyMatch(prefix -> (uri + "/").startsWith(prefix, start));
    }

    private static String firstSet(String... values) {
        for (String value : values) {
            if (value != null && !value.isBlank()) {
                return value.strip();
            }
        }
        return null;
    }

    private static List<String> split(String list) {
        return list == null ? List.of() : List.of(list.split("\\s*,\\s*"));
    }
}
