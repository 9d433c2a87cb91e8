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
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.common.Headers;
import klatch.servlet.RememberedDevice;
import klatch.servlet.Requests;
import klatch.servlet.SessionLock;
import org.springframework.session.SessionRepository;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.util.Assert;

/**
 * One servlet request's use of its session. Spring's filter does not tell a repository which request is calling. So
 * each request gets a filter of its own, and this object is that filter's repository and resolver of session IDs.
 */
final class ServletVisit extends Visit
        implements SessionRepository<KlatchSession>, HttpSessionIdResolver, SessionLock.Provider, AsyncListener {
    private static final String FAILURE_PAGE = "The session could not be loaded or saved.\r\n";

    private final HttpSessionIdResolver resolver;
    private final HttpServletRequest request;
    private final HttpServletResponse response;
    private final String method;
    private final String path;
    private final boolean locksPath;
    final RememberedDevice device;
    /** Held during a locked block, so that the blocks on several threads of this request run one at a time. */
    private final ReentrantLock blockMutex = new ReentrantLock();
    /**
     * Whether a request on a locked path no longer needs the session's lock, because its handler has finished, or has
     * begun a stream or a download. If a locked block is still running on another thread, the lock is kept until that
     * block ends.
     */
    private volatile boolean finishing;
    /**
     * Whether the request has ended. The container may then reuse its request and response objects, so a locked block
     * that is still running on another thread must not touch them.
     */
    private volatile boolean closed;

    /** Whether a dispatch is ending while its request goes on asynchronously, so that Spring's save is not the last. */
    private volatile boolean suspending;

    /** The request's context, once it has become asynchronous. */
    private volatile AsyncContext async;

    private volatile ServletStream stream;
    private volatile boolean responded;
    private volatile String sentVersion;
    private volatile ServletWrappers.WriteAware wrapper;

    ServletVisit(
            Sessions sessions,
            HttpSessionIdResolver resolver,
            HttpServletRequest request,
            HttpServletResponse response,
            String path,
            boolean locksPath,
            RememberedDevice device) {
        super(sessions);
        this.device = device;
        this.resolver = resolver;
        this.request = request;
        this.response = response;
        this.path = path;
        this.locksPath = locksPath;
        method = request.getMethod();
    }

    /** Runs the rest of the filter chain and the handler. It is called from inside Spring Session's filter. */
    void proceed(HttpServletRequest springRequest, HttpServletResponse springResponse, FilterChain chain)
            throws ServletException, IOException {
        closed = false;
        throwIfFailed();
        if (locksPath) {
            springRequest.getSession(false);
        }
        chain.doFilter(
                new ServletWrappers.Request(springRequest, this), new ServletWrappers.Response(springResponse, this));
        suspending = async != null && request.isAsyncStarted();
        finishing |= async == null && !request.isAsyncStarted();
    }

    /**
     * Wraps Spring's session for the application. Each getSession() of a request must return the same object, because
     * applications synchronize on it.
     */
    synchronized HttpSession wrap(HttpSession springSession) {
        if (wrapper == null || wrapper.delegate != springSession) {
            wrapper = new ServletWrappers.WriteAware(springSession, session);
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

    /** Saves the session. Spring calls this before the response is committed, and after each dispatch. */
    @Override
    public void save(KlatchSession own) {
        boolean last = !suspending || isCommitted();
        if (last) {
            beforeResponse();
        }
        finishing |= hasLock() && Requests.isStreamOrDownload(response);
        run(() -> own.stored.save(response.getStatus(), finishing && !blockMutex.isLocked()));
        if (!isCommitted() && !isLostPage() && !own.stored.remote.replaced) {
            run(() -> linkRememberCookie(own));
        }
        if (last) {
            endTurn();
        }
        if (hasEnded() && !isCommitted()) {
            // A save can end the session, as when the node cannot store a logout. Delete the cookie here, because
            // Spring does so only after invalidate().
            expireSession(request, response);
        }
        sendVersion();
        if (eventStream() != null && !closed) {
            sessions.sockets.add(stream, own, null);
        }
    }

    private void linkRememberCookie(KlatchSession own) {
        String note = device.link(own.isExpired() ? null : own.stored.key, own.stored.user(), credentials.proof);
        if (note != null) {
            own.setAttribute(RememberedDevice.NOTE, note);
            own.stored.save(response.getStatus(), false);
        }
    }

    /** Returns the request's cookies, without the value of a remember-me cookie that has been revoked. */
    Cookie[] screen(Cookie[] cookies) {
        return super.call(() -> session == null || hasEnded()
                ? device.screen(cookies, "", null, overtaken)
                : device.screen(cookies, session.stored.user(), session.stored.text(RememberedDevice.NOTE), overtaken));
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

    /**
     * Sends the cookie for a new session ID. Spring calls this method after the save, even if the save has lost a race
     * or has ended the session. The cluster then has no session with that ID, so no cookie is sent.
     */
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

    /**
     * Sets or deletes the {@link VersionCookie}, which needs the same path, domain and flags as the session cookie.
     * Only Spring's resolver of session IDs knows those settings. So this method lets the resolver write a session
     * cookie into a wrapper of the response, and the wrapper renames the cookie. If the application keeps its IDs in a
     * header, the resolver writes no cookie, and no version cookie is sent.
     */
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
        Assert.state(!closed || blockMutex.isHeldByCurrentThread(), "The request has ended");
        if (!Requests.tryLock(blockMutex, sessions.settings.client().timeoutSeconds)) {
            throw fail(new KlatchException(503, "Another thread of the request has locked the session", null));
        }
        try {
            boolean acquired = beforeBlock();
            try {
                return block.run();
            } finally {
                afterBlock(acquired);
                sendVersion();
            }
        } finally {
            blockMutex.unlock();
            unlockIfFinished();
        }
    }

    private void unlockIfFinished() {
        if (finishing && !blockMutex.isHeldByCurrentThread() && blockMutex.tryLock()) {
            try {
                unlock();
            } finally {
                blockMutex.unlock();
            }
        }
    }

    /** Listens for the end of an asynchronous request, to save its last changes and release the session's lock. */
    AsyncContext follow(AsyncContext context) {
        async = context;
        context.addListener(this);
        return context;
    }

    /** Returns null unless the response consists of server-sent events. */
    ServletStream eventStream() {
        if (stream == null && !closed && Headers.isEventStream(response.getContentType())) {
            synchronized (this) {
                if (stream == null) {
                    stream = new ServletStream(sessions.sockets, () -> async);
                }
            }
        }
        return stream;
    }

    void afterDispatch() {
        suspending = false;
        if (async == null) {
            close();
        }
    }

    private void close() {
        endTurn();
        if (session == null && failure == null) {
            device.warnIfUnlinked();
        }
        closed = true;
        if (stream != null) {
            stream.finish();
        }
        finishing = true;
        unlockIfFinished();
    }

    /**
     * Sends klatch's error page if the request's session could not be loaded or saved. If the response has already
     * started, this method throws instead. The container then closes the connection, so the browser does not take the
     * response for a success.
     */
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
    public String method() {
        return method;
    }

    @Override
    protected Object attribute(String name) {
        return request.getAttribute(name);
    }

    @Override
    public String path() {
        return path;
    }

    @Override
    public Reply awaitTurn(Supplier<Reply> call) {
        return awaitTurn(sessions.turnWaits, call);
    }

    @Override
    public boolean isCommitted() {
        return closed || response.isCommitted();
    }

    @Override
    public String query() {
        return closed ? null : request.getQueryString();
    }

    @Override
    public String route() {
        return closed ? path : Requests.routeOf(request, path);
    }

    @Override
    public Snapshot describe(Snapshot snapshot) {
        return snapshot.withRequest("spring-boot", method(), route());
    }

    @Override
    Stream<String> versionCookies() {
        return Stream.ofNullable(request.getCookies())
                .flatMap(Stream::of)
                .filter(cookie -> cookie.getName().endsWith(VersionCookie.SUFFIX))
                .map(Cookie::getValue);
    }

    /** Saves what an asynchronous request has changed since it last passed through Spring's filter. */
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
