package klatch.tomcat;

import jakarta.servlet.AsyncEvent;
import jakarta.servlet.AsyncListener;
import jakarta.servlet.RequestDispatcher;
import jakarta.servlet.http.Cookie;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.core.ApplicationSessionCookieConfig;
import org.apache.catalina.util.SessionConfig;
import org.apache.coyote.ActionCode;

/** One request and its response. It loads the session first, and saves it before the browser can see the response. */
final class Exchange implements AsyncListener {
    private static final ThreadLocal<Exchange> CURRENT = new ThreadLocal<>();
    private static final String VERSION_SUFFIX = ".v";
    private static final Pattern VERSION = Pattern.compile("[0-9]{1,18}");
    /** A browser also sends the cookies of the applications at shorter paths. */
    private static final int MAX_COOKIES = 3;
    /** A cookie can be this late on the network anyway. */
    private static final long RECHECK_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

    final KlatchManager manager;
    /** The key in the request's cookie, or null. */
    Key requestedKey;
    /** Whether klatch had a session with that key. */
    boolean found;
    /** Whether the request runs without the browser's session. */
    final boolean ignored;

    private final Request request;
    private final Response response;
    private final String cookieName;
    private final CommitHook hook;
    private final AtomicBoolean finished = new AtomicBoolean();
    private boolean replaced;
    private long loadedAt;
    private volatile View view;
    private volatile KlatchException failure;

    Exchange(KlatchManager manager, Request request, Response response) {
        this.manager = manager;
        this.request = request;
        this.response = response;
        cookieName = SessionConfig.getSessionCookieName(manager.getContext());
        ignored = manager.ignores(request.getDecodedRequestURI());
        hook = new CommitHook(response.getCoyoteResponse(), () -> {
            save(false);
            if (failure != null && !response.isCommitted()) {
                throw failure;
            }
            if (failure != null) {
                abort();
            }
        });
    }

    /** Returns the exchange that the calling thread works for, or null if that is unknown. */
    static Exchange current() {
        return CURRENT.get();
    }

    static void setCurrent(Exchange exchange) {
        CURRENT.set(exchange);
    }

    /** Loads the request's session, if it has one, and reports whether the request may proceed. */
    boolean load() {
        if (ignored) {
            request.recycleSessionInfo();
        }
        String requested = request.getRequestedSessionId();
        if (requested == null) {
            return true;
        }
        long after = 0;
        for (String version : cookies(cookieName + VERSION_SUFFIX)) {
            if (after == 0 && VERSION.matcher(version).matches()) {
                after = Long.parseLong(version);
            }
        }
        try {
            for (String cookie : request.isRequestedSessionIdFromCookie() ? cookies(cookieName) : List.of(requested)) {
                found = found || load(cookie, after);
            }
        } catch (RuntimeException e) {
            fail(e);
        }
        return failure == null;
    }

    private boolean load(String cookie, long after) {
        Key key = manager.keyOf(cookie);
        if (key == null) {
            return false;
        }
        view = manager.open(key, this);
        if (!view.load(after, manager.locks(request.getDecodedRequestURI()))) {
            requestedKey = Objects.requireNonNullElse(requestedKey, key);
            replaced |= view.replaced;
            manager.evict(key, view.session);
            view.close(false);
            view = null;
            return false;
        }
        requestedKey = key;
        loadedAt = System.nanoTime();
        request.setRequestedSessionId(cookie);
        request.getSessionInternal(false); // the request keeps it, for other threads too
        return true;
    }

    private List<String> cookies(String name) {
        var values = new ArrayList<String>();
        for (Cookie cookie : Objects.requireNonNullElse(request.getCookies(), new Cookie[0])) {
            if (cookie.getName().equals(name) && values.size() < MAX_COOKIES) {
                values.add(cookie.getValue());
            }
        }
        return values;
    }

    KlatchSession find(Key key) {
        return view != null && view.state.key.equals(key) ? view.session : null;
    }

    /** Continues with a session that the request has created. */
    void adopt(KlatchSession session) {
        if (view != null) {
            view.close(true);
        }
        view = session.open(this);
    }

    String requestedCookie(String otherwise) {
        return Objects.requireNonNullElse(request.getRequestedSessionId(), otherwise);
    }

    boolean isAsync() {
        return request.getAsyncContextInternal() != null;
    }

    boolean isCommitted() {
        return response.isCommitted();
    }

    void changeSessionId() {
        if (response.isCommitted()) {
            throw new KlatchException(500, "A login needs a new cookie, but the response is committed", null);
        }
        request.changeSessionId();
    }

    void fail(RuntimeException e) {
        failure = e instanceof KlatchException known ? known : new KlatchException(500, e.toString(), e);
    }

    private void save(boolean last) {
        if (failure != null) {
            return;
        }
        Exchange outer = current();
        setCurrent(this);
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        try {
            Thread.currentThread()
                    .setContextClassLoader(manager.getContext().getLoader().getClassLoader());
            if (request.getSessionInternal(false) instanceof KlatchSession session
                    && (view == null || view.session != session)) {
                adopt(session); // another thread has created it
            }
            if (ignored) {
                withhold(cookieName);
                if (last && view != null) {
                    view.session.expire();
                }
            } else if (view == null || view.ended) {
                boolean obsolete = view != null || (requestedKey != null && !replaced);
                if (obsolete && !cookies(cookieName + VERSION_SUFFIX).isEmpty()) {
                    setVersionCookie("");
                }
            } else {
                view.save(last);
                if (!response.isCommitted() && !view.replaced) {
                    setCookies();
                }
            }
        } catch (RuntimeException e) {
            fail(e);
        } finally {
            Thread.currentThread().setContextClassLoader(loader);
            setCurrent(outer);
        }
    }

    private void setCookies() {
        Key key = view.state.key;
        boolean rerouted = manager.getJvmRoute() != null && !key.cookie().equals(request.getRequestedSessionId());
        if (rerouted && !view.fresh && isStillCurrent(key)) {
            request.changeSessionId(key.cookie());
        }
        long version = view.savedVersion();
        if (version != 0) {
            setVersionCookie(Long.toString(version));
        }
    }

    /** Sets the version cookie, or deletes it if the value is empty. */
    private void setVersionCookie(String value) {
        if (response.isCommitted() || !manager.getContext().getCookies()) {
            return;
        }
        Cookie cookie =
                ApplicationSessionCookieConfig.createSessionCookie(manager.getContext(), value, request.isSecure());
        if (value.isEmpty()) {
            cookie.setMaxAge(0);
        }
        // Renaming the header keeps the attributes that a CookieProcessor adds to the session cookie.
        String rest = response.generateCookieString(cookie).substring(cookieName.length());
        response.getCoyoteResponse().addHeader("Set-Cookie", cookieName + VERSION_SUFFIX + rest);
    }

    private void withhold(String name) {
        var headers = response.getCoyoteResponse().getMimeHeaders();
        for (int i = headers.size() - 1; i >= 0; i--) {
            if (headers.getName(i).equalsIgnoreCase("Set-Cookie")
                    && headers.getValue(i).toString().startsWith(name + "=")) {
                headers.removeHeader(i);
            }
        }
    }

    /** Keeps a slow request's new route from replacing the cookie of a login that has overtaken it. */
    private boolean isStillCurrent(Key key) {
        try {
            if (System.nanoTime() - loadedAt < RECHECK_NANOS) {
                return true;
            }
            Reply reply = manager.client.send(new Call("GET /v1/session?passive", key.secret()));
            return !reply.orThrow().json().containsKey("replaced");
        } catch (KlatchException e) {
            return false; // the next request changes the route
        }
    }

    /** Saves the remaining changes. After a failure, it replaces or aborts the response. */
    void finish() throws IOException {
        if (finished.getAndSet(true)) {
            return;
        }
        hook.remove();
        try {
            save(true);
        } finally {
            if (view != null) {
                view.close(failure != null);
            }
        }
        if (failure == null) {
            return;
        }
        if (!failure.isLogged()) {
            manager.getContext().getLogger().warn(failure.getMessage(), failure.getCause());
        }
        if (response.isCommitted()) {
            abort();
            return;
        }
        // The application's error pages may need the session, so they are not used.
        request.removeAttribute(RequestDispatcher.ERROR_EXCEPTION);
        response.setSuspended(false);
        response.reset();
        response.setStatus(failure.getStatus());
        if (failure.getStatus() == 503) {
            response.setHeader("Retry-After", "1");
        }
        response.setContentType("text/plain");
        response.getOutputStream().println("The session could not be loaded or saved.");
    }

    private void abort() {
        response.getCoyoteResponse().action(ActionCode.CLOSE_NOW, failure);
    }

    @Override
    public void onComplete(AsyncEvent event) throws IOException {
        if (current() != this) { // otherwise the valve finishes, after any error page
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
}
