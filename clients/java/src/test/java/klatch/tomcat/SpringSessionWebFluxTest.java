package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import klatch.spring.session.KlatchSession;
import klatch.spring.session.ReactiveKlatchSessionRepository;
import klatch.spring.session.ReactiveSessionLock;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.session.ReactiveMapSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.config.annotation.web.server.EnableSpringWebSession;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebSession;
import org.springframework.web.server.session.HeaderWebSessionIdResolver;
import org.springframework.web.server.session.WebSessionIdResolver;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

class SpringSessionWebFluxTest extends SpringSessionFixture {
    record ReactiveHandle(ServerWebExchange exchange, WebSession session) implements Handle {
        public String id() {
            return session.getId();
        }

        public Object get(String name) {
            return session.getAttribute(name);
        }

        public void set(String name, Object value) {
            session.getAttributes().put(name, value);
        }

        public void changeId() {
            session.changeSessionId().block();
        }

        public void invalidate() {
            session.invalidate().block();
        }

        public void setTimeout(int seconds) {
            session.setMaxIdleTime(Duration.ofSeconds(seconds));
        }

        public void save() {
            session.save().block();
        }

        public void locked(Runnable block) {
            ReactiveSessionLock.call(exchange, () -> ReactiveSessionLock.call(exchange, () -> Mono.fromRunnable(block)))
                    .block();
        }
    }

    @EnableAutoConfiguration
    @RestController
    static class Shop {
        @RequestMapping("/")
        Mono<String> page(ServerWebExchange exchange, WebSession session) {
            Step step = STEPS.remove(exchange.getRequest().getQueryParams().getFirst("step"));
            return Mono.fromCallable(() -> {
                        step.run(new ReactiveHandle(exchange, session));
                        return "ok";
                    })
                    .subscribeOn(Schedulers.fromExecutor(task -> new Thread(task).start()));
        }

        @RequestMapping("/empty")
        Mono<Void> empty(ServerWebExchange exchange, WebSession session) {
            return page(exchange, session).then();
        }

        @ExceptionHandler(Exception.class)
        ResponseEntity<String> failure(Exception e) {
            return ResponseEntity.internalServerError().body(e.toString());
        }

        @Bean
        ReactiveAuthenticationManager users() {
            return login -> Mono.just(new UsernamePasswordAuthenticationToken(login.getName(), null, List.of()));
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .sessionManagement(sessions ->
                            sessions.concurrentSessions(limit -> limit.maximumSessions(login -> Mono.just(1))))
                    .build();
        }
    }

    static class Headers {
        @Bean
        WebSessionIdResolver resolver() {
            var resolver = new HeaderWebSessionIdResolver();
            resolver.setHeaderName("X-Auth-Token");
            return resolver;
        }
    }

    @EnableSpringWebSession
    static class SecondRepository {
        @Bean
        ReactiveMapSessionRepository repository() {
            return new ReactiveMapSessionRepository(new HashMap<>());
        }
    }

    @Override
    SpringApplicationBuilder builder() {
        return new SpringApplicationBuilder(Shop.class)
                .web(WebApplicationType.REACTIVE)
                .properties("server.reactive.session.cookie.same-site=strict");
    }

    @Override
    Class<?> headers() {
        return Headers.class;
    }

    private ReactiveKlatchSessionRepository repository() {
        return application.getBean(ReactiveKlatchSessionRepository.class);
    }

    @Override
    Map<String, KlatchSession> list(String name) {
        return repository().findByPrincipalName(name).block();
    }

    @Override
    KlatchSession find(String id) {
        return repository().findById(id).block();
    }

    @Override
    void delete(String id) {
        repository().deleteById(id).block();
    }

    @Override
    int importFrom(Map<String, Session> old, Collection<String> ids) {
        return repository()
                .importFrom(new ReactiveMapSessionRepository(old), ids)
                .block();
    }

    @Test
    void logoutIsSavedIfItsRequestIsCanceled() throws Exception {
        post(this::logIn);
        WebFilter filter = application
                .getBeanProvider(WebFilter.class)
                .orderedStream()
                .findFirst()
                .orElseThrow();
        post(session -> {
            session.set(USER, null);
            session.changeId();
            filter.filter(((ReactiveHandle) session).exchange(), exchange -> Mono.never())
                    .subscribe()
                    .dispose();
            while (!list(user).isEmpty()) {
                Thread.sleep(20);
            }
        });
    }

    @Test
    void changeOfIdCountsAsASave() throws Exception {
        post(session -> {
            session.set("cart", new ArrayList<>());
            session.changeId();
            cart(session).add("tea");
        });
        assertEquals(List.of(), read(browser, "cart"));
    }

    @Test
    void responseWithoutABodyCanBeRefused() throws Exception {
        post(this::logIn);
        Step late = session -> {
            post(Handle::invalidate);
            session.set("n", 1);
        };
        assertEquals(409, send(browser.copy(), "POST", "/empty", late).status());
    }

    @Test
    void refusalHasNoneOfTheHandlersHeaders() throws Exception {
        post(this::logIn);
        Step late = session -> {
            ((ReactiveHandle) session).exchange().getResponse().getHeaders().set("Set-Cookie", "paid=1");
            post(Handle::invalidate);
            session.set("n", 1);
        };
        var page = send(browser.copy(), "POST", "/", late);
        assertEquals(409, page.status());
        assertEquals(List.of(), page.setCookies());
    }

    /** If the subscription waited for the lock, the holder, which is the same thread, could never release it. */
    @Test
    void blockNeitherBlocksItsSubscriberNorStopsWhenCanceled() throws Exception {
        post(session -> session.set("n", 0));
        post(session -> {
            var ran = new CompletableFuture<Void>();
            Mono<Void> block = Mono.fromRunnable(() -> {
                increment(session);
                ran.complete(null);
            });
            post(holder -> holder.locked(() -> {
                ReactiveSessionLock.call(((ReactiveHandle) session).exchange(), () -> block)
                        .subscribe()
                        .dispose();
                increment(holder);
            }));
            ran.get();
            post(next -> next.locked(() -> increment(next)));
        });
        assertEquals(3, read(browser, "n"));
    }

    @Test
    void waitersForOneLockLeaveThreadsForOtherSessions() throws Exception {
        var other = new Browser();
        send(other, "POST", "/", session -> session.set("n", 0));
        post(this::logIn);
        var crowd = new AtomicReference<CompletableFuture<Void>>();
        post(holder -> {
            KlatchSession copy = find(holder.id());
            copy.setAttribute("n", 1);
            holder.locked(() -> {
                int saves = 1000; // more than there are threads
                crowd.set(Flux.range(0, saves)
                        .flatMap(i -> repository().save(copy), saves)
                        .then()
                        .toFuture());
                assertDoesNotThrow(() -> send(other, "POST", "/", SpringSessionFixture::increment));
                assertFalse(crowd.get().isDone());
            });
        });
        crowd.get().get();
        assertEquals(1, read(other, "n"));
        assertEquals(1, read(browser, "n"));
    }

    @Test
    void blocksOfOneRequestTakeTurns() throws Exception {
        post(session -> session.set("n", 0));
        post(session -> {
            Mono<Integer> slowIncrement = Mono.fromSupplier(() -> (int) session.get("n"))
                    .delayElement(Duration.ofMillis(10))
                    .doOnNext(n -> session.set("n", n + 1));
            Flux.range(0, 5)
                    .flatMap(i -> ReactiveSessionLock.call(((ReactiveHandle) session).exchange(), () -> slowIncrement))
                    .blockLast();
        });
        assertEquals(5, read(browser, "n"));
    }

    @Test
    @Tag("slow")
    void refusesWhatItCannotHonor() {
        assertRefused("second session repository", SecondRepository.class);
        assertRefused("ReactiveSessionLock", Listener.class, "klatch.lock-paths=/");
    }
}
