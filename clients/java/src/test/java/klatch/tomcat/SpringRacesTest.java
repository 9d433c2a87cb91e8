package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import klatch.client.Call;
import klatch.client.Client;
import klatch.servlet.SessionLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.csrf.CsrfToken;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.servlet.ModelAndView;

@Tag("slow")
@Tag("any-tomcat")
class SpringRacesTest extends ClusterFixture {
    /** This server has the guide's settings. */
    private static Boot shop;
    /** This one has Spring MVC at /api. */
    private static Boot mounted;

    /** Runs once, while the next login checks its password. */
    private static final AtomicReference<Callable<?>> DURING_LOGIN = new AtomicReference<>();

    @RestController
    @Import(SpringTest.Cart.class)
    static class Shop {
        @Autowired
        SpringTest.Cart cart;

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.formLogin(login -> {}).build();
        }

        @Bean
        UserDetailsService users() {
            return name -> {
                Callable<?> step = DURING_LOGIN.getAndSet(null);
                if (step != null) {
                    assertDoesNotThrow(step::call);
                }
                return new SpringTest.Shop().users().loadUserByUsername(name);
            };
        }

        @GetMapping("/csrf")
        String csrf(CsrfToken token) {
            return token.getToken();
        }

        @GetMapping("/add")
        Callable<String> add(HttpServletRequest request) {
            return () -> "items: " + SessionLock.call(request, cart::add);
        }

        @GetMapping("/race/{item}")
        void race(HttpSession session) {
            session.setAttribute("item", session.getAttribute("item") + "+");
            try (Client other = client(node, 60)) {
                other.send(new Call("POST /v1/session/save", session.getId()).change(Map.of(), Map.of("item", 1)));
            }
        }

        @GetMapping("/forward")
        ModelAndView forward() {
            return new ModelAndView("forward:/race/tea");
        }
    }

    @BeforeAll
    static void startShop() {
        shop = start("klatch.no-lock-paths=/login");
        mounted = start("spring.mvc.servlet.path=/api");
    }

    private static Boot start(String property) {
        return new Boot(Shop.class, "klatch.nodes=" + node, "klatch.lock-paths=POST /", property);
    }

    @AfterAll
    static void stopShop() {
        shop.close();
        mounted.close();
    }

    private String loginForm() throws IOException {
        return "/login?username=ann&password=secret&_csrf=" + shop.get(browser, "/csrf");
    }

    /** The second click has begun when the first logs in. The browser discards the response to the first. */
    @Test
    void doubleClickLogsInOnAnExemptPath() throws Exception {
        String login = loginForm();
        Browser first = browser.copy();
        DURING_LOGIN.set(() -> shop.send(first, "POST", login));
        assertEquals(302, shop.send(browser, "POST", login).status());
        assertEquals("ann", shop.get(browser, "/user"));
    }

    @Test
    void blockInAnotherThreadLosesNoChangeOfASessionBean() throws Exception {
        shop.get(browser, "/csrf");
        for (int i = 0; i < 10; i++) {
            var other = Browser.inBackground(() -> mounted.get(browser, "/api/add"));
            shop.get(browser, "/add");
            other.get();
        }
        assertEquals("items: 21", shop.get(browser, "/add"));
    }

    @Test
    void conflictsNameThePatternThatALockPathWouldMatch() throws Exception {
        for (String url : List.of(shop.url + "/race/tea", mounted.url + "/api/race/tea", shop.url + "/forward")) {
            var tab = new Browser();
            shop.get(tab, "/csrf");
            assertEquals(200, tab.send("GET", url, NOTHING).status());
        }
        String list =
                Browser.script().send("GET", admin + "/v1/conflicts", NOTHING).body();
        for (String route : List.of("/race/{item}", "/api/race/{item}", "/forward")) {
            assertEquals(1, logged("GET " + route + " over"), LOG::toString);
            assertTrue(list.contains("\"path\":\"" + route + "\""), list);
        }
    }
}
