package klatch.spring.cache;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import klatch.cache.Caches;
import klatch.cache.SessionHook;
import klatch.client.Client;
import klatch.client.ClientHealth;
import klatch.client.ClientSettings;
import klatch.spring.HealthSource;
import klatch.spring.Settings;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/** Connects the caches to the cluster. They use the client of klatch's sessions, if the application has those. */
final class Cluster implements SmartInitializingSingleton, AutoCloseable {
    private static final Log LOG = LogFactory.getLog("klatch.spring.cache");
    /** The klatch properties that are not only for sessions. */
    private static final List<String> PROPERTIES =
            List.of("nodes", "in-memory", "token", "ca", "timeout", "discovery", "application", "serial-filter");

    final Caches caches;

    private final Settings settings;
    private final HealthSource sessions;
    private Client ownClient;
    private boolean closed;

    /** "sessions" is null if klatch does not keep the application's sessions. */
    Cluster(Settings settings, HealthSource sessions) {
        this.settings = settings;
        this.sessions = sessions;
        Assert.state(
                property("nodes") != null, "klatch's cache needs klatch.nodes. In tests, set klatch.enabled=false");
        String application = Stream.of("klatch.cache.application", "klatch.application", "spring.application.name")
                .map(this::text)
                .filter(Objects::nonNull)
                .findFirst()
                .orElse(null);
        Assert.state(
                application != null,
                "klatch needs spring.application.name or klatch.application, or this application would get the cached "
                        + "values of others. Use the same name on all its servers");
        if (settings.isOff("klatch.sessions.enabled")) {
            Set<ConfigurationPropertyName> unknown = settings.integrationNames();
            PROPERTIES.forEach(name -> unknown.remove(ConfigurationPropertyName.of("klatch." + name)));
            Assert.state(unknown.isEmpty(), "klatch.sessions.enabled is false, so " + unknown + " would be ignored");
        }
        caches = new Caches(application, this::client, Cluster::log);
        if (sessions == null) {
            ownClient(); // a wrong setting stops the start
        }
        LOG.info("klatch: the caches belong to the application \"" + application + "\"");
    }

    @Override
    public void afterSingletonsInstantiated() {
        caches.tracing.start(Cluster.class.getClassLoader());
    }

    /**
     * Returns the client for the next call. Tomcat's session manager starts after some beans, and stops before they are
     * destroyed. If such a bean uses a cache, the caches need a client of their own.
     */
    private Client client() {
        ClientHealth shared = sessions == null ? null : sessions.getHealth();
        if (!(shared instanceof Client client) || client.isClosed()) {
            return ownClient();
        }
        if (client.cacheHooks == null) {
            client.cacheHooks = () -> new SessionHook(caches);
        }
        return client;
    }

    private synchronized Client ownClient() {
        if (ownClient == null) {
            Assert.state(!closed, "The application has stopped");
            ownClient = new Client(ClientSettings.of(this::property), Cluster::log);
        }
        return ownClient;
    }

    private String property(String name) {
        return text("klatch." + name);
    }

    private String text(String name) {
        String value = settings.text(name);
        return StringUtils.hasText(value) ? value.strip() : null;
    }

    private static void log(Level level, String message, Throwable cause) {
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

    @Override
    public void close() {
        caches.close(); // it waits for calls, which need this object's lock to get their client
        closeClient();
    }

    private synchronized void closeClient() {
        closed = true;
        if (ownClient != null) {
            ownClient.close();
        }
    }
}
