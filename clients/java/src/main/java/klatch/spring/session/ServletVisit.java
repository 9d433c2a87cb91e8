package klatch.spring.session;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.AsyncEvent;
import jakarta.servlet.AsyncListener;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Snapshot;
import klatch.servlet.Requests;
import klatch.servlet.SessionLock;
import org.springframework.session.SessionRepository;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.util.Assert;

/** A servlet request, and the repository and resolver of IDs that Spring's filter uses for it. */
final class ServletVisit extends Visit
        implements SessionRepository<KlatchSession>, HttpSessionIdResolver, SessionLock.Provider, AsyncListener {
    private static final String FAILURE_PAGE = "The session could not be loaded or saved.\r\n";

    private final HttpSessionIdResolver resolver;
    private final HttpServletRequest request;
    private final HttpServletResponse response;
    private final String method;
    private final String path;
    private final boolean locksPath;
    /** Held during a locked block. */
    private final ReentrantLock turn = new ReentrantLock();
    /** Whether the request has no more use for its path's lock. A running block keeps that until it ends. */
    private volatile boolean finishing;
    /** Whether the container may have recycled the request and the response. A block can outlast them. */
    private volatile boolean closed;

    private volatile boolean listening;
    private volatile boolean responded;
    private volatile String sentVersion;
    private volatile ServletWrappers.WriteAware wrapper;

    ServletVisit(
            Sessions sessions,
            HttpSessionIdResolver resolver,
            HttpServletRequest request,
            HttpServletResponse response,
            String path,
            boolean locksPath) {
        super(sessions);
        this.resolver = resolver;
        this.request = request;
        this.response = response;
        this.path = path;
        this.locksPath = locksPath;
        method = request.getMethod();
    }

    /** Runs the application, inside Spring's filter. */
    void proceed(HttpServletRequest springRequest, HttpServletResponse springResponse, FilterChain chain)
            throws ServletException, IOException {
        closed = false;
        throwIfFailed();
        if (locksPath) {
            springRequest.getSession(false);
        }
        chain.doFilter(
                new ServletWrappers.Request(springRequest, this), new ServletWrappers.Response(springResponse, this));
        finishing |= !listening && !request.isAsyncStarted();
    }

    /** Returns the same wrapper for the same session, because applications synchronize on it. */
    synchronized HttpSession wrap(HttpSession springSession) {
        if (wrapper == null || wrapper.delegate != springSession) {
            wrapper = new ServletWrappers.WriteAware(springSession, session.attributes);
        }
        return wrapper;
    }

    @Override
    public KlatchSession createSession() {
        return create();
    }

    @Override
    public KlatchSession findById(String id) {
        KlatchSession found = load(id, locksPath);
        if (found == null) {
            sendVersion();
        }
        return found;
    }

    /** Spring calls this before the response is committed, and after each dispatch. */
    @Override
    public void save(KlatchSession own) {
        finishing |= hasLock() && Requests.isStreamOrDownload(response);
        run(() -> own.stored.save(response.getStatus(), finishing && !turn.isLocked()));
        if (hasEnded() && !isCommitted()) {
            expireSession(request, response); // Spring does that only after invalidate()
        }
        sendVersion();
    }

    @Override
    public void deleteById(String id) {
        sessions.delete(id, this);
        sendVersion();
    }

    @Override
    public List<String> resolveSessionIds(HttpServletRequest current) {
        return resolver.resolveSessionIds(current);
    }

    /** Spring calls this after the save of a new ID, even if that has stored nothing. */
    @Override
    public void setSessionId(HttpServletRequest current, HttpServletResponse target, String id) {
        if (!isLostPage() && !hasEnded()) {
            resolver.setSessionId(current, target, id);
        }
    }

    @Override
    public void expireSession(HttpServletRequest current, HttpServletResponse target) {
        resolver.expireSession(current, target);
    }

    /** Lets the resolver write a session cookie, to copy its attributes. A resolver for headers writes none. */
    private void sendVersion() {
        String value = isCommitted() ? null : newVersionCookie();
        if (value == null || value.equals(sentVersion)) {
            return;
        }
        sentVersion = value;
        var cookies = new ServletWrappers.VersionResponse(response, value);
        if (value.isEmpty()) {
            resolver.expireSession(request, cookies);
        } else {
            resolver.setSessionId(new ServletWrappers.ReadOnlyRequest(request), cookies, value);
        }
    }

    @Override
    public boolean hasSession() {
        return session != null;
    }

    @Override
    public <T, E extends Throwable> T call(SessionLock.Block<T, E> block) throws E {
        Assert.state(!closed || turn.isHeldByCurrentThread(), "The request has ended");
        awaitTurn();
        try {
            boolean acquired = beforeBlock();
            try {
                return block.run();
            } finally {
                afterBlock(acquired);
                sendVersion();
            }
        } finally {
            turn.unlock();
            unlockIfFinished();
        }
    }

    /** The wait has a bound because the running block may be waiting for this very thread. */
    private void awaitTurn() {
        try {
            if (turn.tryLock() || turn.tryLock(sessions.settings.client().timeoutSeconds, TimeUnit.SECONDS)) {
                return;
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        throw fail(new KlatchException(503, "Another thread of the request has locked the session", null));
    }

    private void unlockIfFinished() {
        if (finishing && !turn.isHeldByCurrentThread() && turn.tryLock()) {
            try {
                unlock();
            } finally {
                turn.unlock();
            }
        }
    }

    /** Keeps the lock until the asynchronous request completes. */
    AsyncContext follow(AsyncContext async) {
        listening = true;
        async.addListener(this);
        return async;
    }

    void afterDispatch() {
        if (!listening) {
            close();
        }
    }

    private void close() {
        closed = true;
        finishing = true;
        unlockIfFinished();
    }

    /** Replaces the response of a request that has failed. If that is too late, the exception aborts it. */
    void respondIfFailed() throws IOException {
        if (failure == null || responded) {
            return;
        }
        if (response.isCommitted()) {
            throw failure;
        }
        responded = true;
        response.reset();
        response.setStatus(failure.getStatus());
        response.setContentType("text/plain");
        response.setContentLength(FAILURE_PAGE.length());
        if (failure.getStatus() == 503) {
            response.setHeader("Retry-After", "1");
        }
        response.getOutputStream().print(FAILURE_PAGE);
        response.flushBuffer();
    }

    @Override
    String method() {
        return method;
    }

    @Override
    boolean isCommitted() {
        return closed || response.isCommitted();
    }

    @Override
    Snapshot describe(Snapshot snapshot) {
        return snapshot.withRequest("spring-boot", method, closed ? path : Requests.routeOf(request, path));
    }

    @Override
    Stream<String> versionCookies() {
        return Stream.ofNullable(request.getCookies())
                .flatMap(Stream::of)
                .filter(cookie -> cookie.getName().endsWith(VersionCookie.SUFFIX))
                .map(Cookie::getValue);
    }

    /** Saves what a thread has changed since the last dispatch. */
    @Override
    public void onComplete(AsyncEvent event) {
        finishing = true;
        try {
            if (session != null && failure == null) {
                save(session);
            }
        } finally {
            close();
        }
    }

    @Override
    public void onStartAsync(AsyncEvent event) {}

    @Override
    public void onTimeout(AsyncEvent event) {}

    @Override
    public void onError(AsyncEvent event) {}
}
