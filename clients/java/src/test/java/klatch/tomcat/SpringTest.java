package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import jakarta.annotation.PreDestroy;
import java.io.IOException;
import java.io.Serializable;
import java.lang.management.ManagementFactory;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import javax.management.ObjectName;
import klatch.client.FakeCluster;
import klatch.manager.Encoder;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.session.HttpSessionEventPublisher;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;
import org.springframework.web.context.request.ServletRequestAttributes;

@Tag("slow")
@Tag("any-tomcat")
class SpringTest extends ClusterFixture {
    private static final BlockingQueue<Integer> DESTROYED_CARTS = new LinkedBlockingQueue<>();

    /** At the limit of one session, this server refuses a login. */
    private static Boot refusing;
    /** This one expires the older session. */
    private static Boot expiring;

    @SessionScope
    public static class Cart implements Serializable {
        private int items;

        public int add() {
            return ++items;
        }

        @PreDestroy
        public void destroy() {
            DESTROYED_CARTS.add(items);
        }
    }

    @RestController
    @Import({Cart.class, HttpSessionEventPublisher.class})
    static class Shop {
        @Autowired
        Cart cart;

        @Bean
        SecurityFilterChain security(HttpSecurity http, @Value("${refuse:true}") boolean refuse) throws Exception {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .rememberMe(cookie -> cookie.key("key"))
                    .sessionManagement(sessions -> sessions.maximumSessions(1).maxSessionsPreventsLogin(refuse))
                    .build();
        }

        @Bean
        UserDetailsService users() {
            return name -> User.withUsername(name)
                    .password("{noop}secret")
                    .roles("USER")
                    .build();
        }

        @GetMapping({"/cart", "/locked/cart"})
        String add() {
            return "items: " + cart.add();
        }
    }

    @BeforeAll
    static void startShop() {
        refusing = new Boot(Shop.class, "klatch.nodes=" + node, "klatch.lock-paths=/locked", "klatch.route=a");
        expiring = new Boot(Shop.class, "klatch.nodes[0]=" + node, "klatch.lockPaths[0]=/locked", "refuse=false");
    }

    @AfterAll
    static void stopShop() {
        refusing.close();
        expiring.close();
    }

    private static boolean logIn(Boot server, Browser browser, String user) throws IOException {
        server.send(browser, "POST", "/login?password=secret&username=" + user);
        return server.get(browser, "/user").equals(user);
    }

    @Test
    void limitHoldsAcrossServersButAllowsTheOwnSession() throws Exception {
        assertTrue(logIn(expiring, browser, "ann"));
        assertFalse(logIn(refusing, new Browser(), "ann"));
        var repeated = browser.open("POST", refusing.url + "/login?password=secret&username=ann", NOTHING);
        assertEquals("/", repeated.getHeaderField("Location").replace(refusing.url, ""));
        assertFalse(logIn(refusing, new Browser(), "ann"));
        expiring.send(browser, "POST", "/logout");
        assertTrue(logIn(refusing, new Browser(), "ann"));
    }

    @Test
    void limitHoldsForNamesThatKlatchRefuses() throws Exception {
        for (String user : List.of("n".repeat(300), "/", "..")) {
            assertTrue(logIn(expiring, new Browser(), user));
            assertFalse(logIn(refusing, new Browser(), user));
        }
        assertEquals(0, logged("does not count"));
    }

    @Test
    void limitIgnoresOtherApplications() throws Exception {
        new Browser().set(a, "user", "bob");
        assertTrue(logIn(refusing, browser, "bob"));
    }

    @Test
    void everyUserCanLogInAgainAfterATimeout() throws Exception {
        for (int i = 0; i < 20; i++) {
            var user = new Browser();
            assertTrue(logIn(refusing, user, "user" + i));
            expiring.get(user, "/expire-soon");
        }
        for (int i = 0; i < 20; i++) {
            String user = "user" + i;
            FakeCluster.await(
                    () -> refusing.beans.getBean(UserSessions.class).list(user).isEmpty());
            assertTrue(logIn(refusing, new Browser(), user), user);
        }
    }

    @Test
    void olderSessionExpiresOnAnotherServerAndLosesRememberMe() throws Exception {
        refusing.send(browser, "POST", "/login?password=secret&username=eve&remember-me=true");
        assertTrue(browser.cookies.containsKey("remember-me"));
        assertTrue(logIn(expiring, new Browser(), "eve"));
        assertTrue(refusing.get(browser, "/user").startsWith("This session has been expired"));
        assertFalse(browser.cookies.containsKey("remember-me"));
        assertEquals("nobody", expiring.get(browser, "/user"));
    }

    @Test
    void listedIdExpiresASessionButIsNoCookie() throws Exception {
        assertTrue(logIn(refusing, browser, "joe"));
        SessionRegistry registry = expiring.beans.getBean(SessionRegistry.class);
        String id = registry.getAllSessions("joe", false).get(0).getSessionId();
        var thief = new Browser();
        thief.cookies.put("JSESSIONID", id);
        assertEquals("nobody", refusing.get(thief, "/user"));
        registry.getSessionInformation(id).expireNow();
        assertEquals(List.of(), registry.getAllSessions("joe", false));
        assertTrue(registry.getAllSessions("joe", true).get(0).isExpired());
    }

    @ParameterizedTest
    @CsvSource({
        "/cart, true, /logout",
        "/locked/cart, true, /expire-soon",
        "/cart, false, /expire-soon",
        "/locked/cart, false, /logout"
    })
    void sessionScopedBeanIsDestroyedWithAllItsItems(String path, boolean sticky, String end) throws Exception {
        for (int i = 1; i <= 4; i++) {
            assertEquals("items: " + i, (sticky || i % 2 == 1 ? refusing : expiring).get(browser, path));
        }
        refusing.get(browser, end);
        assertEquals(4, DESTROYED_CARTS.take());
    }

    @Test
    void outageIsReportedButFailsNoHealthCheck() throws Exception {
        var mbeans = ManagementFactory.getPlatformMBeanServer();
        ObjectName name;
        try (var server = new Boot(
                Shop.class,
                "klatch.nodes=" + DEAD_NODE,
                "klatch.timeout=1",
                "management.endpoint.health.show-details=always",
                "management.endpoint.health.probes.enabled=true",
                "management.endpoints.web.exposure.include=health,metrics")) {
            browser.headers.put("Accept", "*/*");
            assertEquals(503, server.send(browser, "GET", "/cart").status());
            for (String path : List.of("", "/liveness", "/readiness")) {
                assertEquals(
                        "UP",
                        new Gson()
                                .fromJson(server.get(browser, "/actuator/health" + path), Map.class)
                                .get("status"));
            }
            String health = server.get(browser, "/actuator/health/klatch");
            assertTrue(health.contains("UNAVAILABLE") && health.contains("127.0.0.1:1"), health);
            String metric = server.get(browser, "/actuator/metrics/klatch.client.failures");
            assertTrue(metric.matches(".*\"value\":[1-9].*"), metric);
            name = new ObjectName(server.manager().getContext().getDomain() + ":type=Klatch,host=localhost,context=/");
            assertEquals(false, mbeans.getAttribute(name, "Available"));
        }
        assertFalse(mbeans.isRegistered(name));
    }

    @Test
    void destructionCallbacksHaveTheExpectedName() {
        String prefix = ServletRequestAttributes.DESTRUCTION_CALLBACK_NAME_PREFIX;
        assertTrue(prefix.contains(Encoder.SPRING_CALLBACK), prefix);
    }

    @Test
    void switchTurnsKlatchOff() throws Exception {
        try (var server = new Boot(Shop.class, "klatch.nodes=" + DEAD_NODE, "klatch.enabled=false")) {
            assertTrue(logIn(server, browser, "ann"));
        }
    }

    @ParameterizedTest
    @CsvSource({
        "klatch.lock-path=/cart, does not know the properties [klatch.lock-path]",
        "klatch.nodes=, klatch.nodes has no URL",
        "spring.application.name=, a root application needs a name",
        "klatch.discovery=maybe, discovery must be",
        "klatch.max-active-sessions=5, maxActiveSessions is not supported"
    })
    void startFailsWithTheReason(String property, String reason) {
        var e = assertThrows(
                RuntimeException.class, () -> new Boot(Shop.class, "klatch.nodes=" + node, property).close());
        String got = NestedExceptionUtils.getMostSpecificCause(e).getMessage();
        assertTrue(got.contains(reason) || logged(reason) > 0, got); // Tomcat only logs why a manager has failed
    }

    @Test
    void metadataDescribesEverySetting() throws Exception {
        String metadata = Files.readString(Path.of("src/main/resources/META-INF/spring-configuration-metadata.json"));
        for (Method method : KlatchManager.class.getDeclaredMethods()) {
            if (method.getName().startsWith("set") && method.getParameterCount() == 1) {
                String name = method.getName().replaceAll("[A-Z]", "-$0").replaceFirst("set-", "klatch.");
                assertTrue(metadata.contains('"' + name.toLowerCase(Locale.ROOT) + '"'), name);
            }
        }
    }
}
