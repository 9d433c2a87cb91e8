package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import klatch.client.Call;
import klatch.servlet.SessionLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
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
            return new SpringTest.Shop().users();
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
            a.manager.client.send(
                    new Call("POST /v1/session/save", session.getId()).change(Map.of(), Map.of("item", 1)));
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

    /** The browser discards the response to the first click, so the second has the old cookie. */
    @ParameterizedTest
    @CsvSource({"false, nobody", "true, ann"})
    void doubleClickLogsInOnlyOnAnExemptPath(boolean exempt, String user) throws Exception {
        restart((KlatchManager) shop.manager(), manager -> manager.setNoLockPaths(exempt ? "/login" : null));
        String login = loginForm();
        Browser first = browser.copy();
        shop.send(first, "POST", login);
        assertEquals("ann", shop.get(first, "/user"));
        shop.send(browser, "POST", login);
        assertEquals(user, shop.get(browser, "/user"));
    }

    @Test
    void simultaneousClicksLogIn() throws Exception {
        for (int i = 0; i < 20; i++) {
            browser.cookies.clear();
            String login = loginForm();
            Browser first = browser.copy();
            var click = Browser.inBackground(() -> shop.send(first, "POST", login));
            var page = shop.send(browser, "POST", login);
            click.get();
            assertEquals("ann", shop.get(browser, "/user"), page::toString);
        }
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
        String list = browser.send("GET", admin + "/v1/conflicts", NOTHING).body();
        for (String route : List.of("/race/{item}", "/api/race/{item}", "/forward")) {
            assertEquals(1, logged("GET " + route + " over"), LOG::toString);
            assertTrue(list.contains("\"path\":\"" + route + "\""), list);
        }
    }
}
