package klatch.cache;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.micrometer.core.instrument.MeterRegistry;
import java.io.File;
import java.io.Serializable;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;
import java.util.logging.Logger;
import klatch.spring.KlatchAutoConfiguration;
import klatch.spring.cache.CacheSerializer;
import klatch.spring.cache.KlatchCacheAutoConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.CachingConfigurer;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.cache.interceptor.SimpleCacheResolver;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.web.SecurityFilterChain;

/** What an application learns at its start, and from the actuator, after it has moved its cache to klatch. */
class SpringCacheStartTest extends SpringCacheFixture {
    private static final Logger LOG = Logger.getLogger("klatch.spring.cache");

    private final List<String> lines = new CopyOnWriteArrayList<>();

    static class Prices {
        @Cacheable("prices")
        public int price(String id) {
            return 1;
        }

        @Cacheable(cacheNames = "prices", sync = true)
        public int priceOnce(String id) {
            return 1;
        }
    }

    @BeforeEach
    void recordLog() {
        LOG.setFilter(line -> lines.add(line.getMessage()));
    }

    @AfterEach
    void stopRecording() {
        LOG.setFilter(null);
    }

    private static String failureOf(Class<?> configuration, String... properties) {
        var error = assertThrows(
                RuntimeException.class,
                () -> builder(configuration, properties)
                        .properties(NO_WEB)
                        .run()
                        .close());
        return NestedExceptionUtils.getMostSpecificCause(error).getMessage();
    }

    private static void assertContains(Object text, String... parts) {
        for (String part : parts) {
            assertTrue(text.toString().contains(part), part + " is not in " + text);
        }
    }

    @Import(Prices.class)
    static class OwnManager {
        @Bean
        @Primary
        CacheManager own() {
            return new ConcurrentMapCacheManager();
        }
    }

    @Test
    void ownPrimaryManagerStopsTheStart() {
        assertContains(failureOf(OwnManager.class), "No annotation uses klatch", "ConcurrentMapCacheManager=[prices]");
    }

    static class OwnResolver {
        @Bean
        CacheResolver resolver() {
            return new SimpleCacheResolver(new ConcurrentMapCacheManager());
        }

        @Cacheable(cacheNames = "prices", cacheResolver = "resolver")
        public int price(String id) {
            return 1;
        }
    }

    @Test
    void ownManagerBehindAResolverStopsTheStart() {
        assertContains(failureOf(OwnResolver.class), "No annotation uses klatch");
    }

    @Import(Prices.class)
    static class ManagerWithoutBean implements CachingConfigurer {
        @Override
        public CacheManager cacheManager() {
            return new ConcurrentMapCacheManager();
        }
    }

    @Test
    void managerThatEvictOnlyCannotReachStopsTheStart() {
        assertContains(failureOf(ManagerWithoutBean.class, "klatch.cache.evict-only=true"), "Add @Bean");
    }

    @Test
    void misspelledPropertyAlsoStopsATestWithoutANode() {
        assertContains(failureOf(Prices.class, "klatch.enabled=false", "klatch.cache.tttl=1s"), "klatch.cache.tttl");
    }

    /** Gets a node's URL, and returns a price. */
    @EnableCaching
    @ImportAutoConfiguration({KlatchAutoConfiguration.class, KlatchCacheAutoConfiguration.class})
    @Import(Prices.class)
    public static class Worker implements Function<String, Integer> {
        @Override
        public Integer apply(String url) {
            try (var worker = new SpringApplicationBuilder(Worker.class)
                    .properties(NO_WEB, "spring.application.name=worker", "klatch.nodes=" + url)
                    .properties("klatch.cache.enabled=true", "klatch.sessions.enabled=false")
                    .run()) {
                return worker.getBean(Prices.class).price("tea");
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"spring-web|reactor|spring-tx|micrometer-core", "tomcat-|servlet"})
    @SuppressWarnings("unchecked")
    void applicationNeedsNeitherWebFramework(String absent) throws Exception {
        var urls = new ArrayList<URL>();
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            var file = new File(path);
            if (!file.getName().matches(".*(spring-security|spring-session|spring-data|" + absent + ").*")) {
                urls.add(file.toURI().toURL());
            }
        }
        ClassLoader previous = Thread.currentThread().getContextClassLoader();
        // It stays open, since the worker's shutdown hook may load classes.
        var loader = new URLClassLoader(urls.toArray(URL[]::new), ClassLoader.getPlatformClassLoader());
        Thread.currentThread().setContextClassLoader(loader);
        try {
            Object worker =
                    loader.loadClass(Worker.class.getName()).getConstructor().newInstance();
            assertEquals(1, ((Function<String, Integer>) worker).apply(node.url));
        } finally {
            Thread.currentThread().setContextClassLoader(previous);
        }
    }

    /** Has the beans of docs/frameworks/spring-boot.md#cache. */
    @Import(Prices.class)
    static class SeveralManagers {
        @Bean
        @Primary
        CacheManager cacheManager(@Qualifier("klatchCacheManager") CacheManager klatch) {
            return klatch;
        }

        @Bean
        CacheManager local() {
            return new ConcurrentMapCacheManager();
        }

        @Cacheable(cacheNames = "templates", cacheManager = "local")
        public Plain template() {
            return new Plain();
        }
    }

    @Test
    void cachesOfAnotherManagerAreListed() {
        try (var server = start(SeveralManagers.class, NO_WEB)) {
            assertContains(lines, "stay in the application's own managers: {ConcurrentMapCacheManager=[templates]}");
            assertInstanceOf(
                    SharedCache.class,
                    server.getBean(CacheManager.class).getCache("prices").getNativeCache());
        }
    }

    static class Plain {}

    static class Author {}

    static class Note {}

    static class Entity {
        long id;
    }

    static class Post extends Entity implements Serializable {
        Note note;
        transient Thread editor;
        List<Post> replies;
    }

    static class Mistakes {
        @Cacheable("a")
        public Optional<Plain> plain() {
            return Optional.empty();
        }

        @CachePut("b")
        public CompletableFuture<Map<String, List<Author>>> authors() {
            return null;
        }

        @Cacheable("c")
        public Post[] posts() {
            return new Post[0];
        }

        @Cacheable(cacheNames = "d", cacheManager = "removed")
        public String title() {
            return "";
        }

        @CacheEvict("a")
        public Thread evict() {
            return null;
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void mistakesAreReportedAllAtOnce(boolean hasNode) {
        String report = failureOf(Mistakes.class, "klatch.enabled=" + hasNode);
        assertContains(
                report,
                "Mistakes.plain caches " + Plain.class.getName() + ", which is not Serializable",
                "Mistakes.authors caches " + Author.class.getName(),
                "Post loses the fields of " + Entity.class.getName(),
                "Post.note holds " + Note.class.getName(),
                "Mistakes.title names the cacheManager \"removed\"");
        assertFalse(report.contains("Thread"), report);
    }

    static class Named extends Entity {
        String name;
    }

    static class Visitor extends Named {}

    static class User extends Named implements Serializable {}

    static class Team implements Serializable {
        User owner;
    }

    static class Visitors {
        @Cacheable("visitors")
        public Visitor find() {
            return new Visitor();
        }
    }

    static class Teams {
        @Cacheable("teams")
        public Team team() {
            return new Team();
        }
    }

    static class Users extends Teams {
        @Cacheable("users")
        public List<User> all() {
            var user = new User();
            user.name = "Ann";
            return List.of(user);
        }
    }

    @Test
    void classThatIsNotSerializableIsReportedWithItsSuperclasses() {
        assertContains(
                failureOf(Visitors.class),
                "Visitor, which is not Serializable",
                Named.class.getName() + " [name] and " + Entity.class.getName() + " [id]");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void resultThatWouldLoseFieldsStopsTheStart(boolean hasNode) {
        assertContains(
                failureOf(Users.class, "klatch.enabled=" + hasNode),
                "Users.all caches User",
                "loses the fields of " + Named.class.getName() + " [name] and " + Entity.class.getName() + " [id]",
                "Make each one Serializable");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void valueThatWouldLoseFieldsIsNotStored(boolean hasNode) {
        try (var server = start(Teams.class, NO_WEB, "klatch.enabled=" + hasNode)) {
            assertContains(lines, "Team.owner holds User", "loses the fields of " + Named.class.getName());
            Cache cache = server.getBean(CacheManager.class).getCache("teams");
            var team = new Team();
            cache.put("without owner", team);
            team.owner = new User();
            for (Object value : List.of(team.owner, team, Map.of("users", new User[] {team.owner}))) {
                var put = assertThrows(IllegalArgumentException.class, () -> cache.put("lost", value));
                assertContains(put.getMessage(), Named.class.getName(), "Make each one Serializable");
                var load = assertThrows(RuntimeException.class, () -> cache.get("lost", () -> value));
                assertContains(load.getMessage(), Named.class.getName());
                assertNull(cache.get("lost"));
            }
        }
    }

    @Import(Users.class)
    static class OwnFormat {
        @Bean
        CacheSerializer serializer() {
            return CacheSerializer.of(
                    users -> ((User) ((List<?>) users).get(0)).name.getBytes(UTF_8), bytes -> new String(bytes, UTF_8));
        }
    }

    @Test
    void serializerNeedsNoSerializableSuperclass() {
        try (var server = start(OwnFormat.class, NO_WEB)) {
            server.getBean(Users.class).all();
            Cache cache = server.getBean(CacheManager.class).getCache("users");
            assertEquals("Ann", cache.get(SimpleKey.EMPTY, String.class));
            assertEquals(
                    List.of(),
                    lines.stream().filter(line -> line.contains("loses")).toList());
        }
    }

    @Test
    void cacheThatAPropertyTurnsOffIsLogged() {
        start(Prices.class, NO_WEB, "klatch.cache.enabled=false", "spring.cache.type=none")
                .close();
        assertEquals(List.of(), lines);
        start(Prices.class, NO_WEB, "spring.cache.type=none").close();
        assertEquals(1, lines.size(), lines.toString());
        assertContains(lines, "the cache is off, because spring.cache.type is none");
    }

    @Test
    void ttlAppliesHoweverItsCacheIsSpelled() throws Exception {
        var environment = new StandardEnvironment();
        Map<String, Object> variables = Map.of(
                "KLATCH_CACHE_CACHES_USERSBYLOGIN_TTL", "50ms",
                "KLATCH_CACHE_CACHES_COM_SHOP_USER_TTL", "50ms",
                "KLATCH_CACHE_CACHES_PRICES_MAX_BYTES", "1MB");
        environment
                .getPropertySources()
                .replace("systemEnvironment", new SystemEnvironmentPropertySource("systemEnvironment", variables));
        Map<String, Object> file = Map.of(
                "klatch.cache.caches.usersByLogin.ttl", "1h",
                "klatch.cache.caches.shop:offers.ttl", "50ms",
                "klatch.cache.caches.[a:b].ttl", "50ms",
                "klatch.cache.caches.prizes.ttl", "50ms");
        List<String> brief = List.of("usersByLogin", "com.shop.User", "shop:offers", "a:b");
        try (var server = builder(Prices.class, NO_WEB, "spring.cache.cache-names=" + String.join(",", brief))
                .properties(file)
                .environment(environment)
                .run()) {
            CacheManager manager = server.getBean(CacheManager.class);
            manager.getCache("ab").put("key", 1);
            for (String name : brief) {
                Cache cache = manager.getCache(name);
                cache.put("key", 1);
                until(() -> cache.get("key") == null);
            }
            assertNotNull(manager.getCache("ab").get("key"));
            assertContains(lines, "the properties [klatch.cache.caches.prizes.ttl] match none of the caches");
        }
    }

    @Import(Prices.class)
    static class Monitored {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.build();
        }
    }

    @Test
    void actuatorHasTheCachesAndTheirMeters() throws Exception {
        try (var server = start(Monitored.class, "management.endpoints.web.exposure.include=caches")) {
            assertContains(get(server, "/actuator/caches"), "klatchCacheManager", "prices");
            Prices prices = server.getBean(Prices.class);
            List.of("a", "a", "a").forEach(prices::price);
            List.of("a", "b").forEach(prices::priceOnce);
            server.getBean(CacheManager.class).getCache("late").get("a");

            MeterRegistry meters = server.getBean(MeterRegistry.class);
            assertEquals(3, count(meters, "cache.gets", "cache", "prices", "result", "hit"));
            assertEquals(2, count(meters, "cache.gets", "name", "prices", "result", "miss"));
            assertEquals(2, count(meters, "cache.puts", "cache", "prices", "cache.manager", "klatch"));
            assertEquals(1, count(meters, "cache.gets", "cache", "late", "result", "miss"));
            assertEquals(
                    2, meters.get("cache.size").tag("cache", "prices").gauge().value());
        }
    }

    private static double count(MeterRegistry meters, String name, String... tags) {
        return meters.get(name).tags(tags).functionCounter().count();
    }
}
