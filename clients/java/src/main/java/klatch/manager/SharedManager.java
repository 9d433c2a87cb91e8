package klatch.manager;

import static klatch.manager.ManagerSettings.require;
import static klatch.manager.ManagerSettings.stripToNull;

import jakarta.servlet.ServletContext;
import java.io.IOException;
import java.io.InputStream;
import java.io.ObjectInputStream;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.regex.PatternSyntaxException;
import java.util.stream.Stream;
import klatch.client.Client;
import klatch.client.ClientSettings;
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

/**
 * Keeps one application's sessions for the container's session manager. Each container has a subclass, which describes
 * the application. Its manager calls {@link #configure} and {@link #start}, then {@link #maintain} every ten seconds,
 * and finally {@link #stop}. It may then begin again.
 */
public abstract class SharedManager {
    private static final Pattern COOKIE = Pattern.compile("([0-9A-F]{32,100})([^.]*)(\\..*)?");
    private static final int TIMER_THREADS = 8;
    /** How often to ask klatch whether the sessions that have opened a WebSocket have ended. */
    private static final int WEB_SOCKET_CHECK_SECONDS = 5;

    /** The framework's name, which is sent with each save. The nodes use it to suggest lock paths in its syntax. */
    public final String framework;

    public final SessionCache cache;
    public final KnownIds knownIds = new KnownIds();
    public Client client;
    public Warnings warnings;
    public Engine engine;
    public Listeners listeners;
    public String secretSuffix;

    final LockWaiters lockWaiters = new LockWaiters(this);
    Decoder decoder;
    boolean ignoresUnreadable;
    UserAttributes users;
    UserIndex userIndex;
    RememberCookies rememberCookies;
    ScheduledThreadPoolExecutor timers;

    private ManagerSettings settings;
    private PathPrefixes locked;
    private PathPrefixes exempt;
    private Pattern ignoredUris;
    private HealthRegistration jmx;
    private String logSuffix;

    /** Takes the map of sessions in the container's manager, which must get no session from elsewhere. */
    @SuppressWarnings("unchecked")
    protected SharedManager(String framework, Map<String, ?> sessions) {
        this.framework = framework;
        cache = new SessionCache(this, (Map<String, ContainerSession>) sessions);
    }

    /** Returns the container's object for a new SharedSession, of which it may use only the attributes so far. */
    protected abstract ContainerSession wrap(SharedSession session);

    /** Reports whether the container has started the manager, and has not begun to stop it. */
    protected abstract boolean isRunning();

    /** Writes to the application's log. The cause may be null. */
    protected abstract void log(Level level, String text, Throwable cause);

    protected abstract ClassLoader classLoader();

    /** Returns the application's path, which is empty for the root. */
    protected abstract String contextPath();

    protected abstract ServletContext servletContext();

    protected abstract String jmxName();

    /** Returns a setting's name as this application spells it, given its name in Tomcat's files. */
    protected abstract String nameOf(String setting);

    /** Returns at least 32 random hexadecimal digits, in upper case. */
    protected abstract String randomId();

    /** Returns the suffix that session IDs have on this server for a sticky load balancer, or null. */
    protected abstract String routeOfIds();

    /** Returns the application's listeners, without the one with which the container closes WebSockets. */
    protected abstract Stream<Object> applicationListeners();

    /** Reports whether the application declares a login, or the roles for one with request.login. */
    protected abstract boolean hasContainerLogin();

    /** Returns the names of the container's notes that hold the user during a login. */
    protected List<String> notesWithUser() {
        return List.of();
    }

    /** Reports whether the setting sessionAttributeNameFilter lets klatch store an attribute. */
    protected abstract boolean mayStore(String attribute);

    /** Returns the path of the application's error page for a status, or null. */
    protected abstract String errorPageFor(int status);

    /** Returns a serial filter pattern that allows the classes of the container's own data, such as its principal. */
    protected abstract String containerClasses();

    /** Returns a stream that finds the application's classes. If internal is true, it reads the container's data. */
    protected abstract ObjectInputStream newInputStream(InputStream source, boolean internal) throws IOException;

    /** Returns what to serialize in place of an object, which is normally the object itself. */
    protected abstract Object storedFormOf(Object object) throws IOException;

    /**
     * Checks the settings, and uses them from the next {@link #start}.
     *
     * @throws IllegalArgumentException with the reason, if one is invalid
     */
    public final void configure(ManagerSettings newSettings) {
        settings = newSettings;
        require(settings.cacheSize >= 0, "cacheSize must not be negative");
        locked = new PathPrefixes("lockPaths", settings.lockPaths);
        exempt = new PathPrefixes("noLockPaths", settings.noLockPaths);
        ignoresUnreadable = Deserializer.ignoresUnreadable(stripToNull(settings.onUnreadable));
        String user = stripToNull(settings.userAttribute);
        require(
                user == null || UserAttributes.candidates(user).stream().anyMatch(this::mayStore),
                "sessionAttributeNameFilter must include userAttribute");
        ignoredUris = compile("requestUriIgnorePattern", settings.requestUriIgnorePattern);
        warnings = new Warnings(this::log);
        users = new UserAttributes(user, List.of(UserAttributes.SPRING, UserAttributes.SHIRO), warnings);
        notesWithUser().forEach(users::addNote);
        decoder = new Decoder(this, Objects.toString(stripToNull(settings.serialFilter), ""));
    }

    /**
     * Returns the regular expression of a setting, or null if it is not set.
     *
     * @throws IllegalArgumentException with the setting's name, if it is malformed
     */
    public static Pattern compile(String setting, String value) {
        try {
            return stripToNull(value) == null ? null : Pattern.compile(value.strip());
        } catch (PatternSyntaxException e) {
            throw new IllegalArgumentException(setting + ": " + e.getMessage(), e);
        }
    }

    /**
     * Connects to the cluster.
     *
     * @param name the application's name, which separates its sessions from those of other applications
     * @param location the application's virtual host and path, for the log
     * @throws IllegalArgumentException with the reason, if a setting of the connection is invalid
     */
    public final void start(String name, String location) {
        logSuffix = " (application \"" + name + "\" at " + location + ")";
        ClientSettings connection = settings.client;
        connection.application = Names.ofUser(name);
        client = new Client(connection, this::logForClient);
        ClassLoader loader = classLoader();
        client.tracing.start(loader);
        userIndex = new UserIndex(
                client,
                users,
                () -> hasContainerLogin() || UserIndex.hasSecurityFramework(loader),
                nameOf("userAttribute"));
        rememberCookies = new RememberCookies(client, name, loader, warnings);
        secretSuffix = "-" + Key.hash(name);
        timers = new ScheduledThreadPoolExecutor(TIMER_THREADS, SharedManager::newTimerThread);
        timers.setRemoveOnCancelPolicy(true);
        engine = new Engine(() -> client, this::logForClient, warnings, timers, "tomcat" + secretSuffix);
        listeners = new Listeners(this);
        timers.scheduleWithFixedDelay(
                listeners::checkWebSockets, WEB_SOCKET_CHECK_SECONDS, WEB_SOCKET_CHECK_SECONDS, TimeUnit.SECONDS);
        jmx = new HealthRegistration(this, client);
    }

    /** A request may start the thread, which must keep neither its thread-local values nor its class loader. */
    private static Thread newTimerThread(Runnable task) {
        Thread thread = Thread.ofPlatform()
                .name("klatch-session")
                .daemon()
                .inheritInheritableThreadLocals(false)
                .unstarted(task);
        thread.setContextClassLoader(SharedManager.class.getClassLoader());
        return thread;
    }

    /** Saves the sessions in memory, and disconnects. The sessions live on in klatch. */
    public final void stop() {
        cache.close();
        timers.shutdownNow();
        jmx.close();
        client.close();
    }

    /** Trims the cache, and calls the listeners of ended sessions. */
    public final void maintain() {
        if (!isRunning()) {
            return;
        }
        // Spring Boot may still be creating its beans, so leave OpenTelemetry alone. See Tracing.start.
        TraceContext.NONE.run(() -> {
            listeners.poll();
            cache.maintain(settings.cacheSize);
        });
    }

    /** Reports whether the calling thread works for a request of this application. */
    public final boolean ownsCurrentRequest() {
        return Exchange.current() != null && equals(Exchange.current().manager);
    }

    /**
     * Returns a session, or null. That takes a call to klatch, unless the calling thread's request has already loaded
     * the session.
     */
    public final SharedSession find(Key key) {
        return ownsCurrentRequest() ? Exchange.current().find(key) : cache.load(key);
    }

    /** Creates a session with a new random ID. klatch stores it when the request saves. */
    public final SharedSession create() {
        Exchange exchange = Exchange.current();
        if (exchange != null && !ownsCurrentRequest()) {
            throw new IllegalStateException("klatch does not support sessions in a cross-context dispatch");
        }
        var session = new SharedSession(this, new State(newKey(), null));
        if (exchange != null) {
            exchange.adopt(session);
        }
        return session;
    }

    /**
     * Returns the key for a session cookie's value, or null if the value is malformed or another application's. The
     * value may end in any server's route; the key's cookie gets {@link #routeOfIds} instead.
     */
    public final Key keyOf(String cookie) {
        Matcher match = COOKIE.matcher(Objects.toString(cookie, ""));
        if (!match.matches() || !match.group(2).equals(secretSuffix)) {
            return null;
        }
        String secret = match.group(1) + secretSuffix;
        String route = routeOfIds();
        return new Key(route == null ? secret : secret + "." + route, secret, Key.hash(secret));
    }

    /** Returns a random key for a new session, or for a change of a session's ID. */
    final Key newKey() {
        Supplier<Key> random = () -> keyOf(randomId() + secretSuffix);
        boolean temporary = Exchange.current() != null && Exchange.current().ignored;
        return temporary ? random.get() : engine.drawKey(random);
    }

    /** Runs code that may call the application, with the application's class loader. */
    final void runInApplication(Runnable code) {
        Thread thread = Thread.currentThread();
        ClassLoader loader = thread.getContextClassLoader();
        thread.setContextClassLoader(classLoader());
        try {
            code.run();
        } finally {
            thread.setContextClassLoader(loader);
        }
    }

    /** Logs a message from klatch's client. It adds the application's name, because applications share a log file. */
    public final void logForClient(Level level, String text, Throwable cause) {
        log(level, text + logSuffix, cause);
    }

    final boolean ignores(String uri) {
        return ignoredUris != null && ignoredUris.matcher(uri).matches();
    }

    final boolean locks(String method, String path, String uri) {
        return locked.selects(method, path, uri, exempt);
    }

    final int timeoutSeconds() {
        return settings.client.timeoutSeconds;
    }
}
