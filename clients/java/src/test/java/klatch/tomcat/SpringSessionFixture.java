package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeout;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.Serializable;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.FakeCluster;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.Revision;
import klatch.common.UserAttributes;
import klatch.spring.HealthSource;
import klatch.spring.session.KlatchSession;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.EventListener;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.MapSession;
import org.springframework.session.Session;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionExpiredEvent;

/** What both repositories for Spring Session must do. A subclass runs one application, whose page / runs a test's code. */
@Tag("any-tomcat")
abstract class SpringSessionFixture extends ClusterFixture {
    static final String USER = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;
    static final Map<String, Step> STEPS = new ConcurrentHashMap<>();
    static final List<AbstractSessionEvent> EVENTS = new CopyOnWriteArrayList<>();
    private static ConfigurableApplicationContext shared;

    final String user = UUID.randomUUID().toString();
    ConfigurableApplicationContext application;

    /** A request's session, on either stack. */
    interface Handle {
        String id();

        Object get(String name);

        void set(String name, Object value);

        void changeId();

        void invalidate();

        void setTimeout(int seconds);

        void locked(Runnable block);

        /** Saves explicitly, as an application does through the repository or the WebSession. */
        void save();
    }

    interface Step {
        void run(Handle session) throws Exception;
    }

    record Forbidden() implements Serializable {}

    static class Listener {
        @EventListener
        void record(AbstractSessionEvent event) {
            EVENTS.add(event);
        }
    }

    abstract SpringApplicationBuilder builder();

    /** Returns the configuration that takes IDs from the header X-Auth-Token. */
    abstract Class<?> headers();

    abstract Map<String, KlatchSession> list(String name);

    abstract KlatchSession find(String id);

    abstract void delete(String id);

    abstract int importFrom(Map<String, Session> old, Collection<String> ids);

    ConfigurableApplicationContext launch(Class<?> more, String... properties) {
        System.setProperty("org.springframework.boot.logging.LoggingSystem", "none");
        return builder()
                .sources(more)
                .properties("server.address=127.0.0.1", "server.port=0", "server.shutdown=immediate")
                .properties("spring.application.name=shop", "klatch.nodes=" + node, "spring.session.timeout=1h")
                .properties("klatch.serial-filter=!" + Forbidden.class.getName())
                .properties(properties)
                .run();
    }

    @BeforeEach
    void launchOnce() {
        if (shared == null) {
            shared = launch(Listener.class);
        }
        application = shared;
    }

    @AfterEach
    void closeOwn() {
        if (application != shared) {
            application.close();
        }
    }

    @AfterAll
    static void closeShared() {
        if (shared != null) {
            shared.close();
            shared = null;
        }
    }

    Browser.Page send(Browser from, String method, String path, Step step) throws IOException {
        String name = UUID.randomUUID().toString();
        STEPS.put(name, step);
        String port = application.getEnvironment().getProperty("local.server.port");
        return from.send(method, "http://127.0.0.1:" + port + path + "?step=" + name, NOTHING);
    }

    Browser.Page post(Step step) throws IOException {
        Browser.Page page = send(browser, "POST", "/", step);
        assertEquals(200, page.status(), page.body());
        return page;
    }

    Object read(Browser from, String name) throws IOException {
        var value = new AtomicReference<>();
        assertEquals(
                200,
                send(from, "GET", "/", session -> value.set(session.get(name))).status());
        return value.get();
    }

    /** Returns the status of a request, between whose two steps another request has run. */
    int overlap(String method, Step first, Step other, Step second) throws IOException {
        return send(browser.copy(), method, "/", session -> {
                    first.run(session);
                    post(other);
                    second.run(session);
                })
                .status();
    }

    void logIn(Handle session) {
        session.set(USER, user);
        session.changeId();
    }

    String cookieFor(String id) {
        return id;
    }

    String onlyHash() {
        assertEquals(1, list(user).size());
        return list(user).keySet().iterator().next();
    }

    @SuppressWarnings("unchecked")
    static List<String> cart(Handle session) {
        return (List<String>) session.get("cart");
    }

    static void addToCart(Handle session, String item) {
        cart(session).add(item);
        session.set("cart", cart(session));
    }

    static SecurityContext contextOf(String name) {
        return new SecurityContextImpl(new UsernamePasswordAuthenticationToken(name, null, List.of()));
    }

    static void impersonate(Handle session) {
        var context = (SecurityContext) session.get(UserAttributes.SPRING);
        context.setAuthentication(contextOf("admin").getAuthentication());
    }

    static void increment(Handle session) {
        session.set("n", (int) session.get("n") + 1);
    }

    void countInParallel(int requests, String path, Step step) throws Exception {
        post(session -> session.set("n", 0));
        var pages = Stream.generate(() -> Browser.inBackground(() -> send(browser.copy(), "POST", path, step)))
                .limit(requests)
                .toList();
        for (Future<Browser.Page> page : pages) {
            assertEquals(200, page.get().status());
        }
        assertEquals(requests, read(browser, "n"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"GET", "POST"})
    void puttingBackAnUnchangedObjectIsNoWrite(String method) throws Exception {
        post(session -> session.set("cart", new ArrayList<>()));
        Step putBack = session -> {
            session.set("cart", cart(session));
            session.set("form", "sent");
        };
        boolean isPage = method.equals("GET"); // an action has read what another has changed
        int status = overlap(method, session -> cart(session), other -> addToCart(other, "tea"), putBack);
        assertEquals(isPage ? 200 : 409, status);
        assertEquals(List.of("tea"), read(browser, "cart"));
        assertEquals(isPage ? "sent" : null, read(browser, "form"));
    }

    @Test
    void everyOtherAssignmentIsAWrite() throws Exception {
        for (Object value : Arrays.asList("user", Locale.FRENCH, new ArrayList<>(), null)) {
            post(session -> session.set("role", value));
            Step reassign = session -> {
                Object old = session.get("role");
                session.set("role", old instanceof List ? new ArrayList<>() : old);
            };
            Step promote = other -> other.set("role", "admin");
            Step promotingPage = session -> send(browser, "GET", "/", promote);
            assertEquals(200, overlap("GET", reassign, other -> {}, promotingPage));
            assertEquals(value, read(browser, "role"));

            assertEquals(200, overlap("GET", reassign, promote, session -> {}));
            assertEquals("admin", read(browser, "role"), "a page must not undo an action");
        }
    }

    @Test
    void secondSaveMergesWhateverItHasRead() throws Exception {
        post(session -> {
            session.set("demoted", true);
            session.set("role", "admin");
        });
        Step unmark = session -> {
            session.get("seen");
            session.set("demoted", null);
            session.save();
        };
        assertEquals(
                200, overlap("GET", unmark, other -> other.set("seen", 1), session -> session.set("role", "user")));
        assertEquals("user", read(browser, "role"));
        assertEquals(1, read(browser, "seen"));
        assertNull(read(browser, "demoted"));
    }

    @Test
    void actionsWithAnAttributeEachAllSucceed() throws Exception {
        post(this::logIn);
        List<String> names = List.of("a", "b", "c", "d");
        var loaded = new CyclicBarrier(names.size());
        var pages = new ArrayList<Future<Browser.Page>>();
        for (String name : names) {
            Step step = session -> {
                session.id();
                loaded.await();
                session.set(name, 1);
            };
            pages.add(Browser.inBackground(() -> send(browser.copy(), "POST", "/", step)));
        }
        for (Future<Browser.Page> page : pages) {
            assertEquals(200, page.get().status());
        }
        post(session -> assertTrue(find(session.id()).getAttributeNames().containsAll(names)));
    }

    @Test
    void readsAreValidatedAcrossAChangeOfId() throws Exception {
        post(session -> session.set("account", "mallory"));
        Step replaceAccount = other -> {
            other.set("account", "ann");
            other.changeId();
        };
        Step verify = session -> session.set("verified", true);
        assertEquals(409, overlap("POST", session -> session.get("account"), replaceAccount, verify));
        assertNull(read(browser, "verified"));
    }

    @Test
    void objectFromBeforeABlockIsWrittenOnlyIfChanged() throws Exception {
        for (boolean blockReads : List.of(false, true)) {
            for (boolean changes : List.of(false, true)) {
                post(session -> session.set("cart", new ArrayList<>()));
                var held = new AtomicReference<List<String>>();
                Step locked = other -> other.locked(() -> addToCart(other, "locked"));
                Step putBack = session -> {
                    session.locked(() -> session.get(blockReads ? "cart" : "token"));
                    if (changes) {
                        held.get().add("own");
                    }
                    session.set("cart", held.get());
                };
                assertEquals(200, overlap("GET", session -> held.set(cart(session)), locked, putBack));
                assertEquals(List.of(changes ? "own" : "locked"), read(browser, "cart"));
            }
        }
    }

    @Test
    void pageLosesOnlyWhatALockedSaveHasChanged() throws Exception {
        post(session -> session.set("n", 0));
        Step locked = other -> other.locked(() -> increment(other));
        Step late = session -> {
            session.set("n", -1);
            session.set("theme", "dark");
            session.setTimeout(77);
        };
        assertEquals(409, overlap("POST", session -> session.get("n"), locked, late));
        assertNull(read(browser, "theme"));
        assertEquals(200, overlap("GET", session -> session.get("n"), locked, late));
        assertEquals(2, read(browser, "n"));
        assertEquals("dark", read(browser, "theme"));
        post(session ->
                assertEquals(77, find(session.id()).getMaxInactiveInterval().toSeconds()));
    }

    @Test
    void changeInPlaceIsSavedOnlyBetweenAnAssignmentAndItsSave() throws Exception {
        post(session -> session.set("cart", new ArrayList<>()));
        post(session -> cart(session).add("unassigned"));
        post(session -> {
            session.set("cart", cart(session));
            session.save();
            cart(session).add("after a save without a change");
        });
        post(session -> {
            session.set("cart", cart(session));
            CompletableFuture.runAsync(() -> cart(session).add("tea")).get();
            session.save();
            cart(session).add("after the save");
        });
        assertEquals(List.of("tea"), read(browser, "cart"));
    }

    @Test
    void assignmentDuringASaveGoesWithTheNext() throws Exception {
        post(session -> session.set("n", 0));
        var holding = new CompletableFuture<Void>();
        var assigned = new CompletableFuture<Void>();
        var health = application.getBean(HealthSource.class).getHealth();
        post(session -> {
            session.set("theme", "light");
            var holder = Browser.inBackground(() -> post(other -> other.locked(() -> {
                holding.complete(null);
                assigned.join();
            })));
            holding.get();
            long calls = health.getCalls();
            CompletableFuture.runAsync(() -> {
                assertDoesNotThrow(() -> FakeCluster.await(() -> health.getCalls() > calls));
                session.set("theme", "dark");
                assigned.complete(null);
            });
            session.save();
            holder.get();
        });
        assertEquals("dark", read(browser, "theme"));
    }

    @ParameterizedTest
    @Tag("slow")
    @CsvSource({"on-get-attribute, tea", "ALWAYS, tea pen"})
    void otherSaveModesSaveChangesInPlace(String mode, String want) throws Exception {
        application = launch(Listener.class, "klatch.save-mode=" + mode);
        post(session -> session.set("cart", new ArrayList<>()));
        post(session -> {
            List<String> cart = cart(session);
            cart.add("tea");
            session.save();
            cart.add("pen");
        });
        assertEquals(List.of(want.split(" ")), read(browser, "cart"));
        assertEquals(
                200,
                overlap("GET", session -> cart(session), other -> cart(other).clear(), session -> {}));
        assertEquals(List.of(), read(browser, "cart"));
    }

    @Test
    void lockSavesChangesInPlaceExceptTheSecurityContexts() throws Exception {
        post(session -> {
            session.set(UserAttributes.SPRING, contextOf(user));
            session.set("cart", new ArrayList<>());
        });
        post(SpringSessionFixture::impersonate);
        post(session -> {
            List<String> cart = cart(session);
            session.locked(() -> {
                cart.add("tea");
                impersonate(session);
                session.set(USER, null); // which makes klatch look for the user in the security context
            });
            cart.add("after the lock");
        });
        assertEquals(List.of("tea"), read(browser, "cart"));
        assertEquals(contextOf(user), read(browser, UserAttributes.SPRING));
        assertEquals(1, list(user).size());
    }

    @Test
    void onlyWritesSetTheVersionCookie() throws Exception {
        List<String> cookies =
                post(session -> session.set("map", new HashMap<>(Map.of(1, 2)))).setCookies();
        assertEquals(
                2,
                cookies.stream()
                        .filter(cookie -> cookie.matches("SESSION(\\.v)?=.*SameSite=Strict.*"))
                        .count(),
                cookies.toString());
        assertEquals(List.of(), post(session -> session.get("map")).setCookies());
        post(Handle::invalidate);
        assertEquals(Map.of(), browser.cookies);
    }

    @Test
    void plantedCookiesNeverSeeALogin() throws Exception {
        browser.cookies.put("SESSION", cookieFor("chosen"));
        post(session -> session.set("theme", "dark"));
        assertNull(find("chosen"));
        Browser attacker = browser.copy();
        post(this::logIn);
        assertNull(read(attacker, USER));
        assertEquals(
                409,
                send(attacker, "POST", "/", session -> session.set("theme", "light"))
                        .status());
        assertEquals("dark", read(browser, "theme"));
    }

    @Test
    void pageWithADeadCookieStartsNoSessionAfterALogin() throws Exception {
        post(this::logIn);
        Browser late = browser.copy();
        post(session -> {
            session.set(USER, "bob");
            session.changeId();
        });
        Step stamp = session -> session.set("n", 1);
        assertEquals(new Browser.Page(200, "ok", List.of()), send(late, "GET", "/", stamp));
        assertEquals(409, send(late, "POST", "/", stamp).status());
    }

    @Test
    void logoutIsFinal() throws Exception {
        Step rotatingLogout = session -> {
            session.set(USER, null);
            session.changeId();
        };
        for (Step logout : List.of(Handle::invalidate, rotatingLogout)) {
            for (Step late : List.<Step>of(session -> session.set("n", 1), Handle::changeId, this::logIn)) {
                post(this::logIn);
                Browser thief = browser.copy();
                assertEquals(409, overlap("POST", session -> session.get(USER), logout, late));
                assertEquals(Map.of(), list(user));
                assertNull(read(thief, USER));
            }
        }
    }

    @Test
    void listedHashEndsASessionButIsNoCookie() throws Exception {
        post(this::logIn);
        String hash = onlyHash();
        var thief = new Browser();
        thief.cookies.put("SESSION", cookieFor(hash));
        assertNull(read(thief, USER));
        assertNull(find(hash));
        assertEquals(user, read(browser, USER));
        delete(hash);
        assertNull(read(browser, USER));
    }

    @Test
    @Tag("slow")
    void listedHashIsNoHeader() throws Exception {
        application = launch(headers());
        post(session -> {
            logIn(session);
            browser.headers.put("X-Auth-Token", session.id());
        });
        assertEquals(Map.of(), browser.cookies);
        assertEquals(user, read(browser, USER));
        String hash = sessionsOf(user).get(0);
        String stored = api("GET", "/v1/sessions/" + hash);
        assertTrue(stored.contains(user), stored);
        assertFalse(stored.contains(browser.headers.get("X-Auth-Token")), stored);
        assertFalse(stored.contains("\"listener\""), "nothing listens in this application");
        browser.headers.put("X-Auth-Token", hash);
        assertNull(read(browser, USER));
    }

    @Test
    @Tag("slow")
    void applicationsAreSeparate() throws Exception {
        post(this::logIn);
        String hash = onlyHash();
        application = launch(Listener.class, "klatch.application=other");
        assertNull(read(browser, USER));
        assertEquals(Map.of(), list(user));
        delete(hash);
        assertTrue(api("GET", "/v1/sessions/" + hash).contains(user));
    }

    @Test
    void unreadableAttributeSurvivesUntilItIsUsed() throws Exception {
        post(session -> session.set("pending", new Forbidden()));
        Step logout = session -> session.set(USER, null);
        Step rotatingLogout = session -> {
            logout.run(session);
            session.changeId();
        };
        Step block = session -> session.locked(() -> session.set("n", 1));
        var forms = new HashSet<Object>();
        for (Step step : List.of(this::logIn, block, logout, this::logIn, rotatingLogout, this::logIn)) {
            post(step);
            post(session -> forms.add(storedForm(session.id(), "pending")));
        }
        assertEquals(1, forms.size());
        assertNull(list(user).get(onlyHash()).getAttribute("pending"));
        assertEquals(user, read(browser, USER));
    }

    private static Object storedForm(String id, String name) {
        String hash = Key.hash(Key.hash("shop\0" + id));
        try (Client client = client(node, 10)) {
            Reply reply = client.send(
                    new Call("GET /v1/sessions/" + hash + "?passive", null).header("Klatch-Client", "test"));
            return Objects.requireNonNull(Revision.of(reply.orThrow()).wire().get(name));
        }
    }

    @Test
    void requestThatBeginsWithAnUnreadableAttributeStartsAfresh() throws Exception {
        post(session -> session.set("role", "admin"));
        post(session -> session.set("pending", new Forbidden()));
        Browser old = browser.copy();
        post(session -> {
            assertNull(session.get("pending"));
            assertNull(session.get("role"));
            session.set("theme", "dark");
        });
        assertEquals("dark", read(browser, "theme"));
        assertNull(read(old, "role"));
    }

    @Test
    void requestThatHasSeenItsUserFailsAtAnUnreadableAttribute() throws Exception {
        post(this::logIn);
        post(session -> session.set("pending", new Forbidden()));
        Step check = session -> {
            session.get(USER);
            session.get("pending");
        };
        Browser.Page page = send(browser, "GET", "/", check);
        assertEquals(500, page.status());
        assertTrue(page.body().contains("\"pending\" cannot be read"), page.body());
        assertEquals(Map.of(), list(user));
        post(check);
    }

    @Test
    void unreadableSecurityContextLogsOutWithoutAnError() throws Exception {
        post(session -> {
            session.set("theme", "dark");
            session.set(UserAttributes.SPRING, new Forbidden());
        });
        post(session -> {
            session.get("theme");
            assertNull(session.get(UserAttributes.SPRING));
        });
        assertNull(read(browser, "theme"));
    }

    @Test
    @Tag("slow")
    void unreadableAttributeCanBeIgnored() throws Exception {
        application = launch(Listener.class, "klatch.on-unreadable=ignore");
        post(this::logIn);
        post(session -> session.set("pending", new Forbidden()));
        post(session -> {
            assertNull(session.get("pending"));
            assertEquals(Set.of(USER), find(session.id()).getAttributeNames());
            session.set("n", 1);
        });
        post(session -> storedForm(session.id(), "pending"));
    }

    @Test
    void unserializableValueFailsItsRequest() throws Exception {
        post(session -> session.set("n", 1));
        assertEquals(
                500,
                send(browser, "POST", "/", session -> session.set("n", new Object()))
                        .status());
        assertEquals(1, read(browser, "n"));
    }

    @Test
    void lockedBlocksTakeTurns() throws Exception {
        countInParallel(10, "/", session -> {
            session.get("n");
            session.locked(() -> increment(session));
        });
    }

    @Test
    void earlierChangesAreSavedWithTheBlock() throws Exception {
        post(session -> session.set("n", 0));
        Step block = session -> session.locked(() -> {
            assertNull(assertDoesNotThrow(() -> read(browser, "stamp")));
            increment(session);
        });
        assertEquals(200, overlap("POST", session -> session.set("stamp", 1), other -> increment(other), block));
        assertEquals(1, read(browser, "stamp"));
        assertEquals(2, read(browser, "n"));
        Step reset = session -> {
            session.get("n");
            session.set("n", 0);
        };
        assertEquals(409, overlap("POST", reset, other -> other.locked(() -> increment(other)), block));
        assertEquals(3, read(browser, "n"));
    }

    @Test
    void failedBlockIsSaved() throws Exception {
        post(session -> session.set("n", 0));
        post(session -> {
            assertThrows(
                    ArithmeticException.class,
                    () -> session.locked(() -> {
                        increment(session);
                        throw new ArithmeticException();
                    }));
            post(other -> other.locked(() -> increment(other)));
        });
        assertEquals(2, read(browser, "n"));
    }

    @Test
    void maximumSessionsEndsTheOlderLogin() throws Exception {
        var phone = new Browser();
        for (Browser device : List.of(browser, browser, phone)) {
            device.form = "username=" + user + "&password=secret";
            assertEquals(302, send(device, "POST", "/login", session -> {}).status());
            assertNotNull(read(device, UserAttributes.SPRING));
        }
        assertNull(read(browser, UserAttributes.SPRING));
        assertEquals(1, list(user).size());
    }

    @Test
    void importKeepsIdsUsersAndLifetimes() throws Exception {
        var old = new MapSession();
        old.setAttribute(USER, user);
        old.setLastAccessedTime(Instant.now().minusSeconds(1200));
        var store = new ConcurrentHashMap<String, Session>(Map.of(old.getId(), old));
        assertThrows(IllegalStateException.class, () -> importFrom(store, List.of("wrong")));
        assertEquals(1, importFrom(store, List.of(old.getId(), "expired")));
        assertEquals(0, importFrom(store, store.keySet()));
        String path = "/v1/sessions/" + onlyHash() + "?passive";
        assertTrue(api("GET", path).matches("(?s).*\"idleSeconds\":[456]\\d\\d\\b.*"), api("GET", path));

        browser.cookies.put("SESSION", cookieFor(old.getId()));
        post(session -> session.set("seen", session.get(USER)));
        assertEquals(user, find(old.getId()).getAttribute("seen"));
        assertEquals(old.getCreationTime(), find(old.getId()).getCreationTime());
        assertTrue(api("GET", path).contains("\"idleSeconds\":1800"), api("GET", path));
    }

    @Test
    @Tag("slow")
    void eachEndHasOneEvent() throws Exception {
        Step revoke = session -> api("DELETE", "/v1/users/" + user + "/sessions");
        var want = new ArrayList<Class<?>>();
        for (Step end : List.of(Handle::invalidate, revoke, session -> session.setTimeout(1))) {
            post(this::logIn);
            post(Handle::changeId);
            post(end);
            want.add(SessionCreatedEvent.class);
            want.add(want.size() < 4 ? SessionDeletedEvent.class : SessionExpiredEvent.class);
            while (ownEvents().size() < want.size()) {
                Thread.sleep(50);
            }
            assertEquals(want, ownEvents());
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"nothing", "new ID", "block"})
    void logoutPassesTheLockAndItsWaiters(String then) throws Exception {
        post(this::logIn);
        Browser thief = browser.copy();
        Step logout = session -> {
            session.set(USER, null);
            switch (then) {
                case "new ID" -> session.changeId();
                case "block" -> session.locked(() -> {});
                default -> {}
            }
        };
        var locked = new CompletableFuture<Void>();
        var released = new CompletableFuture<Void>();
        var holder = Browser.inBackground(() -> send(
                thief,
                "POST",
                "/",
                session -> session.locked(() -> {
                    locked.complete(null);
                    released.join();
                })));
        locked.get();
        var health = application.getBean(HealthSource.class).getHealth();
        long calls = health.getCalls();
        var waiter = Browser.inBackground(() -> send(thief, "POST", "/", session -> session.set("n", 1)));
        FakeCluster.await(() -> health.getCalls() >= calls + 3); // its load, and both steps of its save
        try {
            assertTimeout(Duration.ofSeconds(10), () -> post(logout)); // the waiter's turn would take 13
        } finally {
            released.complete(null);
        }
        holder.get();
        assertEquals(Map.of(), browser.cookies);
        assertEquals(409, waiter.get().status());
        assertNull(read(thief, USER));
        FakeCluster.await(() -> ownEvents().size() > 1);
        assertEquals(List.of(SessionCreatedEvent.class, SessionDeletedEvent.class), ownEvents());
    }

    private List<?> ownEvents() {
        return EVENTS.stream()
                .filter(event -> user.equals(event.getSession().getAttribute(USER)))
                .map(Object::getClass)
                .toList();
    }

    @Test
    @Tag("slow")
    void outageIs503DespiteAnExceptionHandler() throws Exception {
        post(this::logIn);
        application = launch(Listener.class, "klatch.nodes=" + DEAD_NODE, "klatch.timeout=1");
        for (Browser visitor : List.of(browser, new Browser())) {
            Browser.Page page = send(visitor, "POST", "/", session -> session.set("n", 1));
            assertEquals(503, page.status());
            assertEquals(List.of(), page.setCookies());
        }
    }

    @ParameterizedTest
    @Tag("slow")
    @ValueSource(strings = {"", DEAD_NODE})
    void worksInMemory(String nodes) throws Exception {
        application = launch(Listener.class, "klatch.in-memory=true", "klatch.nodes=" + nodes);
        changeInPlaceIsSavedOnlyBetweenAnAssignmentAndItsSave();
        lockedBlocksTakeTurns();
        failedBlockIsSaved();
        Step block = session -> session.locked(() -> increment(session));
        assertEquals(200, overlap("POST", session -> session.set("stamp", 1), other -> increment(other), block));
        assertEquals(1, read(browser, "stamp"));
        listedHashEndsASessionButIsNoCookie();
        assertTrue(ownEvents().contains(SessionDeletedEvent.class));
        maximumSessionsEndsTheOlderLogin();
    }

    void assertRefused(String reason, Class<?> more, String... properties) {
        Exception e =
                assertThrows(Exception.class, () -> launch(more, properties).close());
        String message = NestedExceptionUtils.getMostSpecificCause(e).getMessage();
        assertTrue(message.contains(reason), message);
    }
}
