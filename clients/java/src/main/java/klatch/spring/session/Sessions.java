package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadFactory;
import java.util.function.Supplier;
import klatch.client.Client;
import klatch.client.ClientHealth;
import klatch.client.MemoryClient;
import klatch.common.Key;
import klatch.common.KnownIds;
import klatch.common.Revision;
import klatch.common.UserAttributes;
import klatch.common.UserIndex;
import klatch.common.Warnings;
import klatch.session.Engine;
import klatch.spring.HealthSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.support.AbstractApplicationContext;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.ReactiveFindByIndexNameSessionRepository;
import org.springframework.session.SessionIdGenerator;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/**
 * Finds, saves and deletes an application's sessions. The repositories for servlets and for WebFlux both delegate to
 * it. Its methods may block.
 *
 * <p>The parameter "caller" is the request on whose behalf a method runs, or null outside requests. If a request asks
 * for its own session, that request gets the copy that it already has, with its unsaved changes.
 */
final class Sessions implements HealthSource, SmartLifecycle, AutoCloseable {
    private static final Log LOG = LogFactory.getLog(Sessions.class);
    private static final int TIMER_THREADS = 8;
    private static final List<String> USER_INDEXES = List.of(
            FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME,
            ReactiveFindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME);

    final RepositorySettings settings;
    final String application;
    final Warnings warnings = new Warnings(Sessions::log);
    final Codec codec;
    final SavePolicy policy;
    final UserAttributes users;
    final UserIndex userIndex;

    final KnownIds knownIds = new KnownIds();
    final Client client;
    final Engine engine;
    final Events events;
    final WebSockets sockets;
    final OidcLogins oidcLogins;
    final ScheduledThreadPoolExecutor timers = new ScheduledThreadPoolExecutor(TIMER_THREADS, threads("klatch-timer-"));
    /**
     * The names of the session attributes that belong to klatch or to Spring's session registry, and not to the
     * application. Each save sends these names to the node. The node then never counts a change of such an attribute as
     * a conflict, and never resets the attribute to its value in a request's older snapshot.
     */
    final Set<String> bookkeeping = new CopyOnWriteArraySet<>(StoredSession.BOOKKEEPING);
    /** The servlet request that the calling thread works for. */
    final ThreadLocal<Visit> current = new ThreadLocal<>();

    /** Keeps half of the servlet container's workers free of waits for turns. */
    final Semaphore turnWaits;

    final ClassLoader loader;
    private final Supplier<String> ids;
    private volatile Future<?> polling;

    Sessions(ApplicationContext context) {
        settings = RepositorySettings.of(context);
        application = settings.application();
        turnWaits = new Semaphore(settings.workers() / 2);
        loader = context.getClassLoader();
        codec = new Codec(settings, loader);
        policy = new SavePolicy(settings.saveMode, ((AbstractApplicationContext) context).getBeanFactory());
        var naming = new ArrayList<>(USER_INDEXES);
        naming.addAll(List.of(UserAttributes.SPRING, UserAttributes.SHIRO));
        users = new UserAttributes(settings.get("user-attribute"), naming, warnings);
        ids = idsOf(context);
        timers.setRemoveOnCancelPolicy(true);
        client = settings.isInMemory()
                ? new MemoryClient(Key::hash, Sessions::log)
                : new Client(settings.client(), Sessions::log);
        userIndex = new UserIndex(client, users, () -> UserIndex.hasSecurityFramework(loader), "klatch.user-attribute");
        engine = new Engine(() -> client, Sessions::log, warnings, timers, "spring-" + Key.hash(application));
        events = new Events(this, (AbstractApplicationContext) context);
        oidcLogins = new OidcLogins(this);
        sockets = new WebSockets(this);
    }

    /**
     * Returns the source of new session IDs: the application's SessionIdGenerator bean, or else random UUIDs.
     * SessionIdGenerator is missing before Spring Session 3.2.
     */
    private static Supplier<String> idsOf(ApplicationContext context) {
        if (ClassUtils.isPresent("org.springframework.session.SessionIdGenerator", context.getClassLoader())) {
            SessionIdGenerator generator =
                    context.getBeanProvider(SessionIdGenerator.class).getIfAvailable();
            if (generator != null) {
                return generator::generate;
            }
        }
        return () -> UUID.randomUUID().toString();
    }

    /**
     * Returns the key for the session ID in a cookie or header. Lists of sessions show hashes of such IDs. If someone
     * sends a listed hash as his cookie, this method hashes it again, so the key matches no session.
     */
    Key keyOf(String id) {
        String secret = Key.hash(application + "\0" + id);
        return new Key(id, secret, Key.hash(secret));
    }

    /**
     * Returns the key for a new, random ID. WebFlux takes the first ID, because {@link Engine#drawKey} may call the
     * cluster, which would block the event loop.
     */
    Key newKey() {
        Supplier<Key> random = () -> keyOf(ids.get());
        return current.get() == null ? random.get() : engine.drawKey(random);
    }

    KlatchSession findById(String id, Visit caller) {
        KlatchSession found = find(id, caller);
        if (found == null && Key.isHash(id)) {
            warnings.once(
                    "hash",
                    "findById does not accept the hash of a listed session, so SpringSessionBackedSessionRegistry "
                            + "cannot enforce maximumSessions. Use klatch's SessionRegistry bean, or the listed session.");
        }
        return found;
    }

    /**
     * Finds a session by its ID, or by the hash under which it is listed. Hashes are not secret, so the argument must
     * never come from a cookie or header.
     */
    KlatchSession findByIdOrHash(String id, Visit caller) {
        KlatchSession found = find(id, caller);
        return found == null && Key.isHash(id) ? findByHash(id, caller) : found;
    }

    private KlatchSession find(String id, Visit caller) {
        if (caller != null && caller.owns(id)) {
            return caller.session.isExpired() ? null : caller.session;
        }
        return inspect(keyOf(id));
    }

    private KlatchSession findByHash(String hash, Visit caller) {
        var key = new Key(caller == null ? knownIds.idOrHash(hash) : hash, null, hash);
        if (caller != null && caller.session != null && key.equals(caller.session.stored.key)) {
            return caller.session;
        }
        return inspect(key);
    }

    /**
     * Returns a session object for a session that the cluster has reported as ended. The cluster has only a hash of
     * Spring's session ID, so the object's getId() returns that hash. Attributes that cannot be deserialized appear to
     * be absent, so that the application can still inspect and end the session.
     */
    KlatchSession listed(Revision revision) {
        return sessionOf(Key.ofHash(revision.text("id")), revision);
    }

    private KlatchSession sessionOf(Key key, Revision revision) {
        var session = new KlatchSession(new Visit(this), key);
        session.stored.show(revision);
        return session;
    }

    /** Reads a session of this application without restarting its idle timeout, or returns null. */
    private KlatchSession inspect(Key key) {
        Revision revision = engine.outsideRequest().inspect(key);
        if (revision == null || revision.isReplaced()) {
            return null;
        }
        return application.equals(revision.wire().get(StoredSession.APPLICATION)) ? sessionOf(key, revision) : null;
    }

    Map<String, KlatchSession> findByIndex(String index, String user, Visit caller) {
        var found = new LinkedHashMap<String, KlatchSession>();
        if (!USER_INDEXES.contains(index) || !StringUtils.hasLength(user)) {
            return found;
        }
        for (Map<String, Object> entry : userIndex.list(user)) {
            KlatchSession session = findByHash((String) entry.get("id"), caller);
            if (session != null) {
                found.put(session.getId(), session);
            }
        }
        return found;
    }

    void save(KlatchSession session, int status) {
        session.stored.visit.run(() -> session.stored.save(status, false));
    }

    void delete(String id, Visit caller) {
        KlatchSession session = findByIdOrHash(id, caller);
        if (session != null) {
            session.stored.visit.run(session.stored::delete);
        }
    }

    @Override
    public ClientHealth getHealth() {
        return client;
    }

    @Override
    public void start() {
        client.tracing.start(loader);
        polling = events.start();
    }

    @Override
    public void stop() {
        polling.cancel(false);
    }

    @Override
    public boolean isRunning() {
        return polling != null && !polling.isDone();
    }

    /**
     * Returns an early phase, so that Spring calls {@link #start} before it starts the web server. {@link #start} finds
     * out whether the application has session listeners, and even the first request needs the answer. A request that
     * creates a session must tell the node whether listeners have to be notified of that session's end.
     */
    @Override
    public int getPhase() {
        return 0;
    }

    @Override
    public void close() {
        timers.shutdownNow();
        client.close();
    }

    static void log(Level level, String message, Throwable cause) {
        if (level == Level.ERROR) {
            LOG.error(message, cause);
        } else if (level == Level.WARNING) {
            LOG.warn(message, cause);
        } else if (level == Level.INFO) {
            LOG.info(message, cause);
        } else {
            LOG.debug(message, cause);
        }
    }

    static ThreadFactory threads(String prefix) {
        var threads = new CustomizableThreadFactory(prefix);
        threads.setDaemon(true);
        return threads;
    }
}
