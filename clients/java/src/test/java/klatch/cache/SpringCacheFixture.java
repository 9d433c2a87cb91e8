package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.Timeout.ThreadMode;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cache.Cache;
import org.springframework.cache.annotation.CachingConfigurer;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.interceptor.CacheErrorHandler;
import org.springframework.cache.interceptor.SimpleCacheErrorHandler;
import org.springframework.context.ConfigurableApplicationContext;

/** Runs a node, and starts Spring Boot applications that use klatch only for their cache. */
@Tag("any-tomcat")
@Timeout(value = 120, threadMode = ThreadMode.SEPARATE_THREAD)
abstract class SpringCacheFixture {
    static final String NO_WEB = "spring.main.web-application-type=none";
    static TestNode node;

    private static final String CLUSTER = "klatchCacheCluster";

    static {
        System.setProperty("org.springframework.boot.logging.LoggingSystem", "none");
    }

    @EnableCaching
    @EnableAutoConfiguration
    static class Base {}

    /** Records failed evictions, and does not throw them. */
    static class Tolerant implements CachingConfigurer {
        private final List<String> failed = new CopyOnWriteArrayList<>();

        List<String> failed() {
            return failed;
        }

        @Override
        public CacheErrorHandler errorHandler() {
            return new SimpleCacheErrorHandler() {
                @Override
                public void handleCacheEvictError(RuntimeException error, Cache cache, Object key) {
                    failed.add(cache.getName() + " " + key);
                }
            };
        }
    }

    private static final class Patient implements BeanPostProcessor {
        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            if (CLUSTER.equals(name)) {
                SharedCacheFixture.bePatient(cachesOf(bean));
            }
            return bean;
        }
    }

    private static Caches cachesOf(Object cluster) {
        return (Caches) new DirectFieldAccessor(cluster).getPropertyValue("caches");
    }

    static Caches caches(ConfigurableApplicationContext server) {
        return cachesOf(server.getBean(CLUSTER));
    }

    @BeforeAll
    static void startNode(@TempDir Path directory) throws Exception {
        assertTrue(SpringBootVersion.getVersion().startsWith(System.getProperty("spring-boot.version", "")));
        node = new TestNode(directory);
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    static ConfigurableApplicationContext start(Class<?> configuration, String... properties) {
        return builder(configuration, properties).run();
    }

    static SpringApplicationBuilder builder(Class<?> configuration, String... properties) {
        return new SpringApplicationBuilder(Base.class, configuration)
                .initializers(context -> context.getBeanFactory().addBeanPostProcessor(new Patient()))
                .properties("server.address=127.0.0.1", "server.port=0", "server.shutdown=immediate")
                .properties("spring.application.name=shop", "klatch.nodes=" + node.url)
                .properties("klatch.cache.enabled=true", "klatch.sessions.enabled=false")
                .properties(properties);
    }

    /** Starts a server that reaches the node only through a gate. */
    static ConfigurableApplicationContext start(Class<?> configuration, Gate gate) {
        return start(configuration, NO_WEB, "klatch.nodes=" + gate.url, "klatch.discovery=false", "klatch.timeout=2");
    }

    static String get(ConfigurableApplicationContext server, String path) throws IOException {
        return read(url(server, path));
    }

    static String url(ConfigurableApplicationContext server, String path) {
        return "http://127.0.0.1:" + server.getEnvironment().getProperty("local.server.port") + path;
    }

    /** Returns the number of checks that the node has served. */
    static long checks() throws IOException {
        var count = Pattern.compile("(?m)^klatch_application_cache_checks_total\\S* (\\d+)");
        return count.matcher(read(node.admin + "/metrics"))
                .results()
                .mapToLong(match -> Long.parseLong(match.group(1)))
                .sum();
    }

    private static String read(String url) throws IOException {
        try (var in = URI.create(url).toURL().openStream()) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8);
        }
    }

    /** Requires that a page of hits makes one check. A slow machine can outlast a check, so one of several is enough. */
    static void assertOneCheck(ConfigurableApplicationContext server, String path) throws Exception {
        get(server, path);
        String page = get(server, path);
        until(() -> {
            long before = checks();
            assertEquals(page, get(server, path));
            return checks() - before == 1;
        });
    }

    static void until(Callable<Boolean> condition) throws Exception {
        for (int tries = 0; !condition.call(); tries++) {
            assertTrue(tries < 3_000, "the condition is still false");
            TimeUnit.MILLISECONDS.sleep(10);
        }
    }
}
