package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.ServletContext;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.security.Principal;
import java.util.Map;
import org.apache.catalina.Globals;
import org.apache.catalina.Manager;
import org.apache.catalina.WebResourceRoot;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.WebApplicationContext;

/** A running Spring Boot application. Its page /user has the name of the logged-in user, or "nobody". */
final class Boot implements AutoCloseable {
    static final String SPRING_SESSION = "klatch.spring-session=true";
    static final String WEBFLUX = "spring.main.web-application-type=reactive";

    final ConfigurableApplicationContext beans;
    final String url;

    static {
        System.setProperty("org.springframework.boot.logging.LoggingSystem", "none"); // keeps the fixture's handler
    }

    @EnableAutoConfiguration
    @RestController
    static class Pages {
        @GetMapping(path = "/user", produces = "text/plain")
        String user(Principal user) {
            return user == null ? "nobody" : user.getName();
        }

        @GetMapping("/expire-soon")
        void expireSoon(HttpSession session) {
            session.setMaxInactiveInterval(1);
        }
    }

    Boot(Class<?> configuration, String... properties) {
        assertTrue(SpringBootVersion.getVersion().startsWith(System.getProperty("spring-boot.version", "")));
        // The tests have Spring Session on their class path.
        boolean usesKlatch = String.join(" ", properties).contains("klatch.nodes");
        beans = new SpringApplicationBuilder(Pages.class, configuration)
                .properties("server.address=127.0.0.1", "server.port=0", "spring.application.name=shop")
                .properties("server.shutdown=immediate", "server.tomcat.background-processor-delay=1")
                .properties(usesKlatch ? Map.<String, Object>of("klatch.spring-session", false) : Map.of())
                .properties(properties)
                .run();
        url = "http://127.0.0.1:" + beans.getEnvironment().getProperty("local.server.port");
    }

    static void assertRefused(String reason, Class<?> configuration, String... properties) {
        var e = assertThrows(RuntimeException.class, () -> new Boot(configuration, properties).close());
        String got = NestedExceptionUtils.getMostSpecificCause(e).getMessage();
        assertTrue(got.contains(reason), got);
    }

    Manager manager() {
        ServletContext container = ((WebApplicationContext) beans).getServletContext();
        var resources = (WebResourceRoot) container.getAttribute(Globals.RESOURCES_ATTR);
        return resources.getContext().getManager();
    }

    Browser.Page send(Browser browser, String method, String path) throws IOException {
        return browser.send(method, url + path, ClusterFixture.NOTHING);
    }

    String get(Browser browser, String path) throws IOException {
        return send(browser, "GET", path).body();
    }

    @Override
    public void close() {
        beans.close();
    }
}
