package klatch.manager;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.AsyncEvent;
import jakarta.servlet.AsyncListener;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.HashSet;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import klatch.client.CacheHook;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Snapshot;
import klatch.client.TraceContext;
import klatch.common.Headers;
import klatch.common.Key;
import klatch.common.Revision;
import klatch.servlet.RememberedDevice;
import klatch.servlet.Requests;
import klatch.servlet.SessionLock;
import klatch.session.WebRequest;

/**
 * One HTTP request and its response. An Exchange loads the session before the application runs, and saves the session
 * before the browser can see the response.
 */
public final class Exchange extends WebRequest implements AsyncListener {
    private static final ThreadLocal<Exchange> CURRENT = new ThreadLocal<>();

    public final SharedManager manager;
    /**
     * Whether requestUriIgnorePattern matches the request. Such a request runs without the browser's session. If it
     * starts a session, that session ends with the request.
     */
    final boolean ignored;

    public final ContainerRequest container;
    private final HttpServletRequest request;
    private final HttpServletResponse response;
    private final String method;
    private final String path;
    private final boolean locksPath;
    private final LockedBlocks blocks = new LockedBlocks(this);
    private final SessionCookies cookies;
    private final AtomicBoolean finished = new AtomicBoolean();
    /** The session IDs that the request has tried to load. A browser may send several session cookies. */
    private final Set<Key> tried = new HashSet<>();
    /**
     * Whether the request has found no session because a concurrent login has replaced the session's ID. The browser
     * may have that login's version cookie by now, so this request's response must not delete the version cookie.
     */
    private boolean replacedByLogin;

    /**
     * Whether the request has ended, so that the container may have reused its Request and Response objects. A locked block in
     * another thread may still be running, and must no longer look at those objects.
     */
    private volatile boolean closed;

    /** The request's remember-me cookies. It is null if the request is {@link #ignored}, or has failed to load. */
    public volatile RememberedDevice device;

    private volatile StoredSession stored;
    private volatile KlatchException failure;
    private volatile AsyncContext async;
    private volatile Future<?> watchdog;
    private volatile EventStream stream;
    private volatile TraceContext trace = TraceContext.NONE;

    /** Begins an exchange. The caller must go on to {@link #load}, and in the end {@link #finish} it. */
    public Exchange(SharedManager manager, ContainerRequest container) {
        this.manager = manager;
        this.container = container;
        request = container.request();
        response = container.response();
        method = request.getMethod();
        path = pathOf(container.decodedUri(), manager.contextPath());
        locksPath = manager.locks(method, path, request.getRequestURI());
        container.setHiddenAttribute(SessionLock.Provider.ATTRIBUTE, blocks);
        ignored = manager.ignores(container.decodedUri());
        cookies = new SessionCookies(container);
        container.intercept(this::beforeSending, this::isRecycled);
    }

    /** Returns the exchange that the calling thread works for, or null if that is unknown. */
    public static Exchange current() {
        return CURRENT.get();
    }

    public static void setCurrent(Exchange exchange) {
        CURRENT.set(exchange);
    }

    /**
     * Returns the latest Klatch-Proof header that the calling thread's request has received, or null. A node issues
     * this header with a session. When a later call sends it back, the node knows which state of the session the
     * request has seen.
     */
    public static String currentProof() {
        return current() == null ? null : current().credentials.proof;
    }

    /** Lets the calling thread's request remember its span. Call it whenever the application asks for its session. */
    public static void noteSpan() {
        if (current() != null) {
            current().updateTrace();
        }
    }

    /** Returns the valid session of the calling thread's request, or null. */
    public static SharedSession currentSession() {
        StoredSession used = current() == null ? null : current().stored;
        return used != null && used.session.isValid() ? used.session : null;
    }

    /**
     * Remembers the calling thread's span, if it has one, and returns the request's latest. A filter that traces the
     * request, such as Spring Boot's, often ends its span before the session is saved. The save then continues the
     * span in which the application last got the session.
     */
    private TraceContext updateTrace() {
        if (!ignored) {
            trace = manager.client.tracing.current().or(trace);
        }
        return trace;
    }

    /** Loads the request's session, if it has one, and reports whether the request may proceed. */
    public boolean load() {
        if (ignored) {
            container.forgetSession();
            manager.runInApplication(() ->
                    showCookies(manager.rememberCookies.removeFrom(request.getCookies(), request.getServletContext())));
            return true;
        }
        Supplier<CacheHook> cacheHooks = manager.client.cacheHooks;
        if (cacheHooks != null) {
            container.setHiddenAttribute(CacheHook.ATTRIBUTE, cacheHooks.get());
        }
        long refusalsBefore = manager.lockWaiters.refusals();
        try {
            for (String id : cookies.requestedIds()) {
                if (stored == null && load(manager.keyOf(id))) {
                    container.setRequestedSessionId(id);
                }
            }
            followRequest();
            manager.runInApplication(this::screenRememberCookies);
        } catch (RuntimeException e) {
            fail(e);
            if (locksPath && manager.lockWaiters.refusals() != refusalsBefore) {
                // While this request was loading, LockWaiters has refused it or another request, so the container is
                // short of
                // threads. After the error page, the container would use this thread to read the rest of the request's
                // body,
                // which an attacker may never send. Close the connection instead, although the browser may then miss
                // the error page.
                container.skipBody();
            }
        }
        return failure == null;
    }

    private void screenRememberCookies() {
        device = new RememberedDevice(manager.rememberCookies, request);
        if (device.hasCookie()) {
            String note = hasSession() ? (String) stored.session.getNote(RememberedDevice.NOTE) : null;
            showCookies(device.screen(request.getCookies(), storedUser(), note, replacedByLogin));
        }
    }

    /** Replaces the cookies that the application finds in the request. Null leaves them alone. */
    private void showCookies(Cookie[] visible) {
        if (visible != null) {
            container.setCookies(visible);
        }
    }

    private String storedUser() {
        return hasSession() ? stored.view.state.user : "";
    }

    private boolean load(Key key) {
        if (key == null || !tried.add(key)) {
            return false;
        }
        saveNewId(key);
        stored = manager.cache.open(key, this);
        SharedSession session = stored.session;
        if (!stored.load(cookies.version(), locksPath) || endIfUnreadable()) {
            credentials.requestedKey = Objects.requireNonNullElse(credentials.requestedKey, key);
            replacedByLogin |= stored.remote.replaced;
            stored.close(false);
            stored = null;
            manager.listeners.foundMissing(session, key);
            return false;
        }
        credentials.requestedKey = key;
        stored.join();
        return true;
    }

    /**
     * Ends the loaded session if one of its attributes cannot be deserialized, and reports whether there is such an
     * attribute. The remaining attributes are not safe to use alone. For example, if the unreadable attribute says
     * "second factor pending", the user would count as fully logged in without it.
     */
    private boolean endIfUnreadable() {
        if (manager.ignoresUnreadable || manager.decoder.decodeAll(stored.view.state, stored.session)) {
            return false;
        }
        manager.runInApplication(() -> stored.session.expire(true));
        credentials.forgetSession();
        return true;
    }

    /**
     * If another running request has just created the session with this key, or changed its ID to this key, saves that
     * request's session now. Otherwise klatch would not know the key yet, and this request would find no session.
     *
     * <p>This is for an application that creates a session and, before responding, sends an HTTP request with the new
     * cookie to its own server. That works under the container's own manager, so it must work here.
     */
    private void saveNewId(Key key) {
        SharedSession session = manager.cache.get(key);
        Exchange issuer = session == null ? null : session.issuerOfUnsavedId();
        StoredSession unsaved = issuer == null ? null : issuer.stored;
        if (unsaved != null && unsaved.session == session && !issuer.ignored && issuer.failure == null) {
            issuer.checkChangeOfId();
            manager.runInApplication(() -> unsaved.save(false));
        }
    }

    /**
     * Makes this exchange and the container's Request object use the same session. If the Request has another session, which a
     * background thread or a valve has created, the exchange switches to it.
     *
     * <p>The lookup also makes the Request cache its session. A background thread that calls getSession later then need
     * not ask the manager, which could not tell which request that thread works for.
     */
    private void followRequest() {
        SharedSession session = container.session();
        if (session != null && (stored == null || stored.session != session)) {
            adopt(session);
        }
    }

    /**
     * Returns the session with the given key, or null. If this request has already loaded that session, klatch is not
     * called again.
     */
    public SharedSession find(Key key) {
        if (ignored || failure != null) {
            return null;
        }
        boolean requested = tried.contains(key) || key.equals(manager.keyOf(request.getRequestedSessionId()));
        try {
            if (stored == null && requested) {
                // Normally this key has already been tried, and load does nothing. But a valve that runs after
                // klatch's valve may have changed the request's session ID with setRequestedSessionId.
                load(key);
            }
        } catch (KlatchException e) {
            fail(e);
            throw e;
        }
        if (stored != null && stored.view.state.key.equals(key)) {
            return stored.session.isValid() ? stored.session : null;
        }
        return requested ? null : manager.cache.load(key);
    }

    /**
     * Makes a newly created session the one that this request saves. Any unsaved changes to the request's previous
     * session are discarded.
     */
    void adopt(SharedSession session) {
        if (stored != null) {
            stored.close(true);
        }
        credentials.sessionCreated();
        stored = new StoredSession(session, this);
        stored.join();
    }

    public String requestedCookie(String otherwise) {
        return Objects.requireNonNullElse(request.getRequestedSessionId(), otherwise);
    }

    /**
     * Reports whether a background thread is probably working for this request: the request is asynchronous, and has
     * not sent its response's headers. An event stream or a download has already sent its headers, and so does not
     * count.
     */
    boolean isPendingAsync() {
        return container.asyncContext() != null && !isCommitted() && !isRecycled();
    }

    @Override
    public boolean isCommitted() {
        return closed || response.isCommitted();
    }

    @Override
    public String method() {
        // Prefer the Request's current method to the one noted at the start: after a FORM login, the container turns a
        // GET
        // into the POST that the login had interrupted. But once this request has ended, the Request may be reused.
        return closed || isRecycled() ? method : request.getMethod();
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
    public String query() {
        return closed || isRecycled() ? null : request.getQueryString();
    }

    @Override
    public String route() {
        return closed || isRecycled() ? path : Requests.routeOf(request, path);
    }

    @Override
    public Snapshot describe(Snapshot snapshot) {
        return snapshot.withRequest(manager.framework, method(), route());
    }

    @Override
    public boolean limitsWaiting() {
        return true;
    }

    @Override
    public Reply await(Supplier<Reply> call, Reply refusal) {
        return manager.lockWaiters.await(container.workers(), call, refusal);
    }

    @Override
    public Reply awaitTurn(Supplier<Reply> call) {
        return manager.lockWaiters.awaitTurn(container.workers(), call);
    }

    int status() {
        return response.getStatus();
    }

    public void fail(RuntimeException e) {
        failure = e instanceof KlatchException ? (KlatchException) e : new KlatchException(500, e.toString(), e);
    }

    /** Reports whether this manager has given the request a session, even if that session has ended since. */
    boolean hasHadSession() {
        return container.session() != null || stored != null;
    }

    /**
     * Locks and reloads the session for a locked block, and reports whether this call has taken the lock. The result is
     * false if the request already has the lock, or has no stored session to lock.
     */
    boolean beforeBlock() {
        if (finished.get() || isRecycled()) {
            throw new IllegalStateException("The request has ended");
        }
        if (failure != null) {
            throw failure;
        }
        if (stored == null || stored.view.state.storedKey == null || stored.isEndedByRequest()) {
            return false;
        }
        boolean acquires = !stored.remote.hasLock();
        runForBlock(() -> {
            if (!hasSession() || stored.hasLostLock()) {
                throw new KlatchException(409, "The request has lost its session, or the session's lock", null);
            }
            if (acquires) {
                lockForBlock();
            }
        });
        return acquires;
    }

    private void lockForBlock() {
        checkChangeOfId();
        if (stored.lockWithChanges()) {
            return;
        }
        stored.saveBeforeBlock();
        // If the save has logged the user out, klatch may have deleted the session. There is then nothing to lock.
        if (!stored.isEndedByRequest()) {
            StoredSession previous = stored;
            stored = previous.restart();
            stored.lockAfter(previous);
        }
    }

    /** Saves a block's changes, and releases the lock if the block has acquired it. */
    void afterBlock(boolean acquired) {
        if (stored == null || !stored.remote.hasLock()) {
            return;
        }
        runForBlock(() -> {
            // Throw a new exception, not this.failure itself. The block may already be throwing this.failure, and the
            // caller's try-with-resources cannot add an exception to itself as suppressed.
            if (failure != null) {
                throw new KlatchException(failure.getStatus(), failure.getMessage(), failure);
            }
            if (hasSession()) {
                checkChangeOfId();
                stored.saveBlock(acquired);
            } else if (!stored.isEndedByRequest()) {
                throw new KlatchException(409, "Another request has ended the session", null);
            }
            if (acquired) {
                stored.unlock();
            }
        });
    }

    /**
     * Runs the step that locks the session before a locked block, or that saves it afterwards. If the step fails, so
     * does the request, even if the application catches the exception.
     */
    private void runForBlock(Runnable step) {
        try {
            manager.runInApplication(step);
        } catch (RuntimeException e) {
            fail(e);
            blocks.whenIdle(this::abandonLock);
            throw failure;
        }
    }

    /** Releases the lock of a request that has failed, and so will save nothing more. */
    private void abandonLock() {
        if (stored != null && stored.remote.hasLock()) {
            stored.discard();
            stored.unlock();
        }
    }

    private void beforeSending() {
        save(false);
        if (failure == null) {
            endTurn();
            watchIfEventStream();
        } else {
            // The turn lasts until the request ends, which discards its changes to the shared objects.
            blocks.whenIdle(this::abandonLock);
        }
        if (failure != null && response.isCommitted()) {
            container.abort(failure);
        } else if (failure != null) {
            container.replaceWhileSending(new FailurePage(manager, failure.getStatus()));
        } else if (stored != null && stored.remote.hasLock() && Requests.isStreamOrDownload(response)) {
            blocks.whenIdle(this::unlockStream);
        }
    }

    private void watchIfEventStream() {
        if (stream == null && !storedUser().isEmpty() && Headers.isEventStream(response.getContentType())) {
            stream = EventStream.watch(this, stored.session, storedUser(), container);
        }
    }

    private void stopWatching() {
        if (stream != null) {
            stream.finish();
        }
    }

    private void unlockStream() {
        if (failure == null && !stored.hasLostLock()) {
            stored.unlock();
        }
    }

    private void save(boolean last) {
        if (failure != null) {
            return;
        }
        beforeResponse();
        Exchange outer = current();
        setCurrent(this);
        try {
            manager.runInApplication(() -> updateTrace().run(() -> {
                followRequest();
                if (hasSession() && !ignored) {
                    checkChangeOfId();
                    stored.save(last);
                }
                if (!response.isCommitted()) {
                    linkRememberCookie(last);
                    setCookies();
                }
            }));
        } catch (RuntimeException e) {
            fail(e);
        } finally {
            setCurrent(outer);
        }
    }

    private void linkRememberCookie(boolean last) {
        if (device == null) {
            return;
        }
        response.getHeaders("Set-Cookie").stream().filter(device::isSetBy).forEach(device::set);
        if (stored != null && (stored.remote.lostPage || stored.remote.replaced)) {
            return;
        }
        String note = device.link(hasSession() ? stored.view.state.storedKey : null, storedUser(), credentials.proof);
        if (note != null) {
            stored.session.setNote(RememberedDevice.NOTE, note);
            stored.save(last);
        }
    }

    /**
     * Fails this request if it is about to save a change of the session's ID that another request has made. Otherwise
     * an attacker could get into a logged-in session:
     *
     * <ol>
     *   <li>Ann's login calls changeSessionId in a background thread. Meanwhile, an attacker's request with her old
     *       cookie is running on this server.
     *   <li>The manager cannot tell which of the two requests that thread works for. It guesses wrong, and gives the
     *       new ID to the attacker's request.
     * </ol>
     *
     * <p>The container does know the right request, and updates getRequestedSessionId only there. So if this request has the
     * new ID, but getRequestedSessionId does not return it, the guess was wrong.
     */
    private void checkChangeOfId() {
        State state = stored.view.state;
        boolean changed =
                state.hasNewKey() && state.storedKey != null && state.storedKey.equals(credentials.requestedKey);
        if (changed && !state.key.cookie().equals(request.getRequestedSessionId())) {
            throw new KlatchException(409, "Another request has changed the session's ID", null);
        }
    }

    private boolean hasSession() {
        return stored != null && stored.session.isValid();
    }

    private void setCookies() {
        if (ignored || (stored != null && stored.remote.lostPage)) {
            container.withholdSessionCookie();
        } else if (!hasSession()) {
            if (credentials.deletedKey != null
                    || (stored == null && credentials.requestedKey != null && !replacedByLogin)) {
                cookies.deleteVersion();
            }
            if (stored != null && credentials.deletedKey == null && credentials.proof != null) {
                // Another request has ended this request's session, and the browser may have logged in again since. If
                // this response sets a session cookie, as after changeSessionId, remove it, or it would overwrite that
                // login's cookie.
                container.withholdSessionCookie();
            }
        } else if (!stored.remote.replaced) {
            Key key = stored.view.state.key;
            if (container.hasOtherRoute(key.cookie()) && key.equals(credentials.requestedKey) && isStillCurrent(key)) {
                container.reroute(key.cookie());
            }
            if (stored.savedVersion() != 0) {
                cookies.setVersion(stored.savedVersion());
            }
        }
    }

    /**
     * Asks klatch whether the key is still the session's current one, and the user is still the same. Returns false if
     * the call fails.
     *
     * <p>After a failover, the response sets the session cookie again, with this server's jvmRoute as its suffix. That
     * is safe only after this check. If the user has logged in or out in another tab meanwhile, the response would
     * overwrite the browser's newer cookie with the old one.
     */
    private boolean isStillCurrent(Key key) {
        try {
            Revision latest = manager.engine.outsideRequest().peek(key, false);
            return latest != null && !latest.isReplaced() && latest.text("user").equals(stored.view.state.user);
        } catch (KlatchException e) {
            return false; // leave the cookie alone; a later request can rewrite the route
        }
    }

    /** Arranges for {@link #finish} to run when the asynchronous request completes. */
    public void finishLater() {
        async = container.asyncContext();
        async.addListener(this);
        watchdog = manager.timers.scheduleWithFixedDelay(this::closeIfRecycled, 1, 1, TimeUnit.SECONDS);
    }

    /**
     * Reports whether the container has recycled the Request and Response objects, which may be serving another user by now.
     * After some errors, a container recycles them without calling onComplete.
     */
    private boolean isRecycled() {
        return async != null && async != container.asyncContext();
    }

    private void closeIfRecycled() {
        if (isRecycled()) {
            watchdog.cancel(false);
            abandon();
        }
    }

    /**
     * Ends a request that the container has dropped without {@link #finish}, and discards its unsaved changes. After
     * finish, it does nothing.
     */
    public void abandon() {
        stopWatching();
        if (!finished.getAndSet(true) && stored != null) {
            closed = true;
            blocks.whenIdle(() -> closeSession(true));
            endTurn();
        }
    }

    /**
     * Ends the request, and saves its remaining changes. If loading or saving the session has failed, the response is
     * replaced with an error page, or aborted if it has already begun.
     */
    public void finish() throws IOException {
        if (finished.getAndSet(true)) {
            return;
        }
        if (watchdog != null) {
            watchdog.cancel(false);
        }
        stopWatching();
        container.stopIntercepting();
        try {
            save(!blocks.isRunning());
        } finally {
            trace.run(this::close);
        }
        if (failure == null) {
            return;
        }
        manager.engine.report(failure);
        container.respondWith(new FailurePage(manager, failure.getStatus()), failure);
    }

    private void close() {
        if (stored != null) {
            SharedSession session = stored.session;
            if (response.getStatus() == HttpServletResponse.SC_SWITCHING_PROTOCOLS) {
                session.socketIds.add(session.key().cookie());
            }
            closed = true;
            blocks.whenIdle(() -> closeSession(failure != null));
            if (failure == null && hasSession()) {
                stored.touchIfSlow();
            }
        }
        endTurn();
        if (failure != null || !hasSession()) {
            // The access log will ask for the request's session, and that lookup could cost a call to klatch. Without a
            // requested ID, the container skips the lookup.
            container.setRequestedSessionId(null);
        }
    }

    private void closeSession(boolean failed) {
        stored.close(failed);
        // If klatch has never stored the session, no later request can use it, so end it now. That happens if the
        // request matches requestUriIgnorePattern, or if the session's first save has failed.
        if (stored.view.state.storedKey == null) {
            manager.listeners.end(stored.session, true);
        }
    }

    @Override
    public void onComplete(AsyncEvent event) throws IOException {
        // If this thread is still inside klatch's valve for this request, an error page may have yet to run. Leave it
        // to
        // the valve to call finish afterwards.
        // A locked block also makes this request the thread's current one, but never calls finish.
        if (current() != this || blocks.isRunningInThisThread()) {
            finish();
        }
    }

    @Override
    public void onStartAsync(AsyncEvent event) {
        event.getAsyncContext().addListener(this);
    }

    @Override
    public void onTimeout(AsyncEvent event) {}

    @Override
    public void onError(AsyncEvent event) {}

    /** Returns the path that lockPaths applies to. It is decoded, and has no context path and no path parameters. */
    private static String pathOf(String uri, String contextPath) {
        int start = contextPath.length();
        return uri.length() > start ? uri.substring(start) : "/";
    }
}
