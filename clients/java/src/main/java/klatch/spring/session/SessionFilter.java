package klatch.spring.session;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import klatch.servlet.PathPrefixes;
import klatch.servlet.RememberCookies;
import klatch.servlet.RememberedDevice;
import klatch.servlet.SessionLock;
import org.springframework.session.MapSessionRepository;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.session.web.http.SessionRepositoryFilter;

/**
 * Creates and runs a new SessionRepositoryFilter for each request, with that request's {@link ServletVisit} as the
 * filter's repository. This class itself extends SessionRepositoryFilter because Spring Boot registers the bean of that
 * type with the container.
 */
final class SessionFilter extends SessionRepositoryFilter<KlatchSession> {
    static final String VISIT = ServletVisit.class.getName();
    private static final String IGNORED = VISIT + ".ignored";

    private final Sessions sessions;
    private final PathPrefixes locked;
    private final PathPrefixes exempt;
    private final Predicate<String> ignored;
    private final RememberCookies rememberCookies;
    private HttpSessionIdResolver resolver;

    SessionFilter(Sessions sessions, HttpSessionIdResolver resolver) {
        super(new KlatchSessionRepository(sessions));
        this.sessions = sessions;
        this.resolver = resolver;
        rememberCookies =
                new RememberCookies(sessions.client, sessions.application, sessions.loader, sessions.warnings);
        sessions.bookkeeping.add(RememberedDevice.NOTE);
        locked = new PathPrefixes("klatch.lock-paths", sessions.settings.get("lock-paths"));
        exempt = new PathPrefixes("klatch.no-lock-paths", sessions.settings.get("no-lock-paths"));
        String pattern = sessions.settings.get("request-uri-ignore-pattern");
        ignored = pattern == null ? uri -> false : Pattern.compile(pattern).asMatchPredicate();
    }

    @Override
    public void setHttpSessionIdResolver(HttpSessionIdResolver resolver) {
        this.resolver = Objects.requireNonNull(resolver);
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws ServletException, IOException {
        if (isIgnored(request)) {
            var temporary = new SessionRepositoryFilter<>(new MapSessionRepository(new ConcurrentHashMap<>()));
            temporary.setHttpSessionIdResolver(new NoIds());
            temporary.doFilter(withoutRememberCookies(request), response, chain);
            return;
        }
        ServletVisit visit = visitOf(request, response);
        var filter = new SessionRepositoryFilter<>(visit);
        filter.setHttpSessionIdResolver(visit);
        Visit outer = sessions.current.get();
        sessions.current.set(visit);
        try {
            filter.doFilter(request, response, (springRequest, springResponse) -> {
                request.setAttribute(SESSION_REPOSITORY_ATTR, new KlatchSessionRepository(sessions));
                visit.proceed((HttpServletRequest) springRequest, (HttpServletResponse) springResponse, chain);
            });
        } catch (ServletException | IOException | RuntimeException e) {
            visit.failIfCausedByKlatch(e);
            if (visit.failure == null) {
                throw e;
            }
        } finally {
            sessions.current.set(outer);
            visit.afterDispatch();
        }
        visit.respondIfFailed();
    }

    /** Hides the remember-me cookies from an ignored request, which must make no call to check them. */
    private HttpServletRequest withoutRememberCookies(HttpServletRequest request) {
        return new HttpServletRequestWrapper(request) {
            @Override
            public Cookie[] getCookies() {
                return rememberCookies.removeFrom(super.getCookies(), getServletContext());
            }
        };
    }

    /**
     * Returns the request's {@link ServletVisit}. A request passes this filter again for an error page or an
     * asynchronous dispatch. The request gets the same ServletVisit each time, and so keeps its session and its lock.
     */
    private ServletVisit visitOf(HttpServletRequest request, HttpServletResponse response) {
        var visit = (ServletVisit) request.getAttribute(VISIT);
        if (visit == null) {
            String path = pathOf(request);
            boolean locks = locked.selects(request.getMethod(), path, request.getRequestURI(), exempt);
            var device = new RememberedDevice(rememberCookies, request);
            visit = new ServletVisit(sessions, resolver, request, response, path, locks, device);
            request.setAttribute(VISIT, visit);
            request.setAttribute(SessionLock.Provider.ATTRIBUTE, visit);
        }
        return visit;
    }

    /**
     * Reports whether the request matches klatch.request-uri-ignore-pattern, and so runs without the browser's session.
     * Only the request's original path is tested, and the result also applies to its error page.
     */
    private boolean isIgnored(HttpServletRequest request) {
        if (request.getAttribute(IGNORED) == null) {
            request.setAttribute(
                    IGNORED, ignored.test(request.getServletContext().getContextPath() + pathOf(request)));
        }
        return (boolean) request.getAttribute(IGNORED);
    }

    /** Returns the decoded and normalized path within the application. */
    private static String pathOf(HttpServletRequest request) {
        return request.getServletPath() + Objects.toString(request.getPathInfo(), "");
    }

    /**
     * The resolver of session IDs for a request that matches klatch.request-uri-ignore-pattern. It reads no cookie, so
     * the request finds no session. It also sets none, so if the request starts a new session, the browser keeps the
     * cookie of its existing one.
     */
    private static final class NoIds implements HttpSessionIdResolver {
        @Override
        public List<String> resolveSessionIds(HttpServletRequest request) {
            return List.of();
        }

        @Override
        public void setSessionId(HttpServletRequest request, HttpServletResponse response, String id) {}

        @Override
        public void expireSession(HttpServletRequest request, HttpServletResponse response) {}
    }
}
