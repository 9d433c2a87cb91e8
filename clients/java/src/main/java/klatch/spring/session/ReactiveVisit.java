package klatch.spring.session;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.Key;
import org.springframework.http.HttpCookie;
import org.springframework.http.HttpHeaders;
import org.springframework.http.ResponseCookie;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.http.server.reactive.ServerHttpResponseDecorator;
import org.springframework.session.ReactiveSessionRepository;
import org.springframework.session.web.server.session.SpringSessionWebSessionStore;
import org.springframework.util.LinkedMultiValueMap;
import org.springframework.util.MultiValueMap;
import org.springframework.web.reactive.HandlerMapping;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebSession;
import org.springframework.web.server.session.DefaultWebSessionManager;
import org.springframework.web.server.session.WebSessionIdResolver;
import reactor.core.publisher.Mono;
import reactor.util.context.Context;
import reactor.util.context.ContextView;

/**
 * One WebFlux request's use of its session. Spring's session manager does not tell a repository which request is
 * calling. So each request gets a manager of its own, and this object is that manager's repository.
 */
final class ReactiveVisit extends Visit implements ReactiveSessionRepository<KlatchSession> {
    static final String ATTRIBUTE = ReactiveVisit.class.getName();

    /**
     * Whether {@link FailureFilter} is sending its error response. Committing that response must neither save the
     * session nor set a cookie.
     */
    volatile boolean responding;

    private final Workers workers;
    private final ServerWebExchange exchange;
    private final ServerHttpResponse response;
    /** The response's status, once its commit has begun. */
    private volatile int status = NO_STATUS;

    private volatile boolean committed;
    /**
     * The session's key after the last changeSessionId, or null. WebFlux calls {@link #save} from inside
     * changeSessionId, and that call is postponed. This field lets save postpone only the first call for each new key.
     */
    private volatile Key deferredKey;
    /** The request's latest save. It goes on if the browser disconnects. */
    private volatile CompletableFuture<Void> saving = CompletableFuture.completedFuture(null);

    ReactiveVisit(Sessions sessions, Workers workers, ServerWebExchange exchange) {
        super(sessions);
        this.workers = workers;
        this.exchange = exchange;
        response = exchange.getResponse();
    }

    /**
     * Loads or creates the session, through a new DefaultWebSessionManager. That manager also saves the session, just
     * before the response is committed.
     */
    Mono<WebSession> open(WebSessionIdResolver resolver) {
        var manager = new DefaultWebSessionManager();
        var ids = new DeferredIds(resolver);
        manager.setSessionIdResolver(ids);
        manager.setSessionStore(new SpringSessionWebSessionStore<>(this));
        Mono<WebSession> opened = manager.getSession(with(new ServerHttpResponseDecorator(response) {
            @Override
            public void beforeCommit(Supplier<? extends Mono<Void>> save) {
                super.beforeCommit(() -> Mono.defer(() -> commit(save, ids)).doFinally(signal -> finish()));
            }
        }));
        return opened.map(springSession -> new WriteAwareWebSession(springSession, session));
    }

    private Mono<Void> commit(Supplier<? extends Mono<Void>> save, DeferredIds ids) {
        if (responding) {
            return Mono.empty();
        }
        throwIfFailed();
        status = response.getStatusCode() == null
                ? 200
                : response.getStatusCode().value();
        beforeResponse();
        return save.get().doOnError(this::failIfCausedByKlatch).then(Mono.fromRunnable(() -> {
            ids.send();
            sendVersion(ids.resolver);
            committed = true;
        }));
    }

    /**
     * Sets or deletes the {@link VersionCookie}, which needs the same path, domain and flags as the session cookie.
     * Only Spring's resolver of session IDs knows those settings. So this method lets the resolver write a session
     * cookie into a scratch response, and sends a renamed copy of that cookie. If the application keeps its IDs in a
     * header, the resolver writes no cookie, and no version cookie is sent.
     */
    private void sendVersion(WebSessionIdResolver resolver) {
        String value = newVersionCookie();
        if (value == null) {
            return;
        }
        var cookies = new LinkedMultiValueMap<String, ResponseCookie>();
        ServerWebExchange scratch = with(new ServerHttpResponseDecorator(response) {
            @Override
            public MultiValueMap<String, ResponseCookie> getCookies() {
                return cookies;
            }

            @Override
            public void addCookie(ResponseCookie cookie) {
                cookies.add(cookie.getName(), cookie);
            }

            @Override
            public HttpHeaders getHeaders() {
                return new HttpHeaders();
            }
        });
        if (value.isEmpty()) {
            resolver.expireSession(scratch);
        } else {
            resolver.setSessionId(scratch, value);
        }
        for (ResponseCookie cookie : cookies.toSingleValueMap().values()) {
            response.getHeaders().add("Set-Cookie", VersionCookie.header(cookie.toString(), value));
        }
    }

    private ServerWebExchange with(ServerHttpResponse decorated) {
        return exchange.mutate().response(decorated).build();
    }

    /** Creates the session off the event loop, because drawing a random ID can block until the system has entropy. */
    @Override
    public Mono<KlatchSession> createSession() {
        return workers.call(this::create);
    }

    @Override
    public Mono<KlatchSession> findById(String id) {
        return workers.load(() -> load(id, false));
    }

    /**
     * Saves the session, except when WebFlux calls this method from inside changeSessionId. That save is postponed
     * until the response is committed, as on servlets. The reason is that Spring Security changes the ID before it
     * checks maximumSessions. That check may still refuse the login or invalidate the session, so the node must not
     * record the login yet.
     */
    @Override
    public Mono<Void> save(KlatchSession own) {
        return Mono.deferContextual(context -> {
            if (status == NO_STATUS && own.hasChangedId && !own.key.equals(deferredKey)) {
                deferredKey = own.key;
                // WebFlux is saving from inside changeSessionId. Postpone that save, but serialize the assigned values
                // now, as Spring's own repositories would. Otherwise klatch would also store later changes inside those
                // objects, such as an Authentication that a handler sets only temporarily.
                own.stored.collectWrites();
                return Mono.empty();
            }
            if (!own.stored.needsSave()) {
                return Mono.empty();
            }
            CompletableFuture<Void> save = workers.save(own.stored, () -> sessions.save(own, status))
                    .contextWrite(context)
                    .toFuture();
            saving = save;
            return Mono.fromFuture(save, true);
        });
    }

    /** Ends the request's turn, but not before a save in flight, which the session's next action must see. */
    void finish() {
        saving.whenComplete((result, error) -> endTurn());
    }

    /**
     * Handles a browser's disconnect, after which no commit of the response will save the session. If {@link #save} has
     * postponed a change of the session's ID, this method saves it now. That change may be part of a logout, which must
     * not be lost: on WebFlux, Spring Security logs out by removing the user and changing the ID.
     */
    void canceled() {
        if (deferredKey != null && status == NO_STATUS) {
            save(session).subscribe(null, this::failIfCausedByKlatch);
        }
        finish();
    }

    @Override
    public Mono<Void> deleteById(String id) {
        return workers.run(() -> sessions.delete(id, this));
    }

    /**
     * Runs a locked block after the request's earlier blocks have finished. A block that is nested in another runs at
     * once, because the outer block cannot finish before it. To make nesting visible, the outer block puts this
     * ReactiveVisit as a key into the Reactor context, which nested blocks inherit.
     */
    <T> Mono<T> locked(Supplier<? extends Mono<T>> block, ContextView context) {
        if (context.hasKey(this)) {
            return runBlock(block);
        }
        Duration maxWait = Duration.ofSeconds(sessions.settings.client().timeoutSeconds);
        return workers.queues.take(this, this, maxWait, runBlock(block)).contextWrite(Context.of(this, true));
    }

    private <T> Mono<T> runBlock(Supplier<? extends Mono<T>> block) {
        Mono<Boolean> lock = saveLogout().then(workers.callWaiting(session.stored, this::beforeBlock));
        return lock.flatMap(acquired -> Mono.defer(block)
                .materialize()
                .delayUntil(outcome -> workers.run(() -> afterBlock(acquired)))
                .dematerialize());
    }

    /**
     * If the request has logged its user out before entering a locked block, this saves the logout at once. Entering
     * the block may mean waiting for the session's lock, and a logout must never wait for a lock.
     */
    private Mono<Void> saveLogout() {
        return Mono.defer(
                () -> session.stored.logsOut() ? workers.run(() -> sessions.save(session, NO_STATUS)) : Mono.empty());
    }

    /** A page's change of ID is no login here, because Spring Security makes one whenever it stores a CSRF token. */
    @Override
    void idChanged() {
        if (!List.of("GET", "HEAD").contains(method())) {
            super.idChanged();
        }
    }

    @Override
    public String method() {
        return exchange.getRequest().getMethod().name();
    }

    @Override
    protected Object attribute(String name) {
        return exchange.getAttribute(name);
    }

    @Override
    public String path() {
        return exchange.getRequest().getPath().pathWithinApplication().value();
    }

    @Override
    public Reply awaitTurn(Supplier<Reply> call) {
        return awaitTurn(workers.turnWaits, call);
    }

    /**
     * Reports whether it is too late to respond with an error. The response's own isCommitted() cannot tell that. It is
     * already true while the session is being saved, when a failed save can still replace the response's status.
     */
    @Override
    public boolean isCommitted() {
        return committed;
    }

    @Override
    public String query() {
        return exchange.getRequest().getURI().getRawQuery();
    }

    @Override
    public String route() {
        return Objects.toString(exchange.getAttribute(HandlerMapping.BEST_MATCHING_PATTERN_ATTRIBUTE), path());
    }

    @Override
    public Snapshot describe(Snapshot snapshot) {
        return snapshot.withRequest("webflux", method(), route());
    }

    @Override
    Stream<String> versionCookies() {
        return exchange.getRequest().getCookies().values().stream()
                .flatMap(List::stream)
                .filter(cookie -> cookie.getName().endsWith(VersionCookie.SUFFIX))
                .map(HttpCookie::getValue);
    }

    /**
     * Delays the session cookie until the save has succeeded. Spring's manager sets the cookie before it saves. But the
     * save of a GET may lose a race with a login in another tab, and the response is still sent. If that response had a
     * session cookie, it would overwrite the login's cookie in the browser.
     */
    private final class DeferredIds implements WebSessionIdResolver {
        final WebSessionIdResolver resolver;
        private volatile String newId;
        private volatile boolean expired;

        DeferredIds(WebSessionIdResolver resolver) {
            this.resolver = resolver;
        }

        @Override
        public List<String> resolveSessionIds(ServerWebExchange current) {
            return resolver.resolveSessionIds(current);
        }

        @Override
        public void setSessionId(ServerWebExchange current, String id) {
            newId = id;
        }

        @Override
        public void expireSession(ServerWebExchange current) {
            expired = true;
        }

        void send() {
            // WebFlux deletes a cookie that has led to no session. If a login has just replaced that cookie, the
            // browser would lose the login's cookie instead.
            boolean deletesLogin = overtaken && expired && !hasEnded();
            if (isLostPage() || deletesLogin) {
                return;
            }
            if (expired || hasEnded()) {
                if (!resolveSessionIds(exchange).isEmpty()) { // like Spring, delete only a cookie that was sent
                    resolver.expireSession(exchange);
                }
            } else if (newId != null) {
                resolver.setSessionId(exchange, newId);
            }
        }
    }
}
