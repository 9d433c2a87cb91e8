package klatch.spring.session;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.function.UnaryOperator;
import klatch.client.ClientSettings;
import klatch.common.Names;
import org.springframework.context.ApplicationContext;
import org.springframework.core.convert.support.DefaultConversionService;
import org.springframework.core.env.Environment;
import org.springframework.session.MapSession;
import org.springframework.session.SaveMode;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;

/** The application's properties that configure klatch's repository for Spring Session. */
final class RepositorySettings {
    static final List<String> COMMON = List.of(
            "nodes",
            "in-memory",
            "token",
            "ca",
            "timeout",
            "discovery",
            "application",
            "user-attribute",
            "save-mode",
            "serial-filter",
            "on-unreadable");
    static final List<String> SERVLETS_ONLY = List.of("lock-paths", "no-lock-paths", "request-uri-ignore-pattern");
    static final String TIMEOUT = "spring.session.timeout";

    /** The properties that set the save mode of Spring's own repositories, in Spring Boot 3 and 4. */
    private static final List<String> STOCK_SAVE_MODES = List.of(
            "spring.session.redis.save-mode",
            "spring.session.data.redis.save-mode",
            "spring.session.jdbc.save-mode",
            "spring.session.hazelcast.save-mode");

    /** The properties that set how many workers Tomcat, Jetty or Undertow has in Spring Boot. */
    private static final List<String> WORKERS =
            List.of("server.tomcat.threads.max", "server.jetty.threads.max", "server.undertow.threads.worker");
    /** The default of Tomcat and Jetty. */
    private static final int DEFAULT_WORKERS = 200;

    final Duration sessionTimeout;
    final SaveMode saveMode;
    private final UnaryOperator<String> properties;

    /** Uses Spring Session's default if the timeout is null. */
    RepositorySettings(UnaryOperator<String> properties, Duration timeout) {
        this.properties = properties;
        sessionTimeout = Objects.requireNonNullElse(timeout, MapSession.DEFAULT_MAX_INACTIVE_INTERVAL);
        Assert.state(!sessionTimeout.isZero(), "klatch cannot honor a session timeout of zero. Use -1 for none");
        saveMode = readSaveMode();
    }

    private SaveMode readSaveMode() {
        String text = get("save-mode");
        if (text == null) {
            STOCK_SAVE_MODES.forEach(this::refuseStockSaveMode);
            return SaveMode.ON_SET_ATTRIBUTE;
        }
        for (SaveMode mode : SaveMode.values()) {
            if (mode.name().equalsIgnoreCase(text.replace('-', '_'))) {
                return mode;
            }
        }
        throw new IllegalStateException(
                "klatch.save-mode must be on-set-attribute, on-get-attribute or always, not " + text);
    }

    /**
     * Fails the application's start if the given property, such as spring.session.redis.save-mode, is set. The
     * application may rely on that save mode to store objects that it changes without calling setAttribute. Unless the
     * value is moved to klatch.save-mode, klatch would silently lose those changes.
     */
    private void refuseStockSaveMode(String name) {
        Assert.state(text(name) == null, "Replace " + name + " with klatch.save-mode=" + text(name));
    }

    /**
     * Returns the bean that {@link BootConfiguration} declares. Without Spring Boot, there is no such bean, so this
     * method reads the settings from the Environment.
     */
    static RepositorySettings of(ApplicationContext application) {
        Environment environment = application.getEnvironment();
        return application
                .getBeanProvider(RepositorySettings.class)
                .getIfAvailable(() -> new RepositorySettings(environment::getProperty, timeoutIn(environment)));
    }

    private static Duration timeoutIn(Environment environment) {
        String text = environment.getProperty(TIMEOUT);
        if (text == null) {
            return null;
        }
        Assert.state(text.matches("-?\\d+[smh]?"), TIMEOUT + " must be like 1800, 30m or 8h, not " + text);
        return Duration.parse("PT" + text.replaceFirst("\\d$", "$0s"));
    }

    /** Returns the property "klatch." + name, or null if it is missing or blank. */
    String get(String name) {
        return text("klatch." + name);
    }

    /** Returns how many requests the servlet container runs at once, as far as the properties tell. */
    int workers() {
        return WORKERS.stream()
                .map(this::workersIn)
                .filter(count -> count > 0)
                .findFirst()
                .orElse(DEFAULT_WORKERS);
    }

    private int workersIn(String property) {
        Integer threads = DefaultConversionService.getSharedInstance().convert(text(property), Integer.class);
        // Jetty takes at least an acceptor, a selector and a reserved thread from its pool.
        int ownThreads = property.contains("jetty") ? 3 : 0;
        return threads == null ? 0 : threads - ownThreads;
    }

    boolean isInMemory() {
        return Boolean.TRUE.equals(
                DefaultConversionService.getSharedInstance().convert(get("in-memory"), Boolean.class));
    }

    String application() {
        String name = get("application") == null ? text("spring.application.name") : get("application");
        Assert.state(
                name != null || isInMemory(),
                "klatch needs spring.application.name or klatch.application, or this application would accept the "
                        + "logins of others. Use the same name on all its servers");
        return Objects.requireNonNullElse(name, "test");
    }

    ClientSettings client() {
        ClientSettings client = ClientSettings.of(this::get);
        client.application = Names.ofUser(application());
        return client;
    }

    private String text(String name) {
        String value = properties.apply(name);
        return StringUtils.hasText(value) ? value.strip() : null;
    }
}
