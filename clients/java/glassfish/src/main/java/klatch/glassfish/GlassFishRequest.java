package klatch.glassfish;

import com.sun.enterprise.web.WebModule;
import jakarta.servlet.AsyncContext;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.regex.Pattern;
import klatch.client.KlatchException;
import klatch.manager.ContainerRequest;
import klatch.manager.FailurePage;
import klatch.manager.SharedSession;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.glassfish.grizzly.Closeable;
import org.glassfish.grizzly.http.util.CookieHeaderGenerator;
import org.glassfish.grizzly.threadpool.GrizzlyExecutorService;

/** One of GlassFish's requests, and its response. */
final class GlassFishRequest implements ContainerRequest {
    /** Gives a cookie the attributes from web.xml and glassfish-web.xml. GlassFish has no public method for that. */
    private static final Method CONFIGURE_COOKIE = findConfigureCookie();

    private final WebModule module;
    private final Request request;
    private final Response response;
    /** The connection, or with HTTP/2 the stream. */
    private final Closeable stream;
    /** The values of the browser's session cookies, with their routes. */
    private final List<String> sentCookies;

    private final int workers;

    private CommitHook hook;
    private volatile AsyncContext async;
    private volatile boolean released;
    private volatile boolean withheld;
    private volatile boolean rerouted;

    GlassFishRequest(WebModule module, Request request, Response response) {
        this.module = module;
        this.request = request;
        this.response = response;
        var grizzly = request.getGrizzlyRequest();
        stream = grizzly.getRequest().getProcessingState().getHttpContext().getCloseable();
        sentCookies = Arrays.stream(grizzly.getCookies())
                .filter(cookie -> cookie.getName().equals(module.getSessionCookieName()))
                .map(org.glassfish.grizzly.http.Cookie::getValue)
                .toList();
        workers = grizzly.getContext().getConnection().getTransport().getWorkerThreadPool()
                        instanceof GrizzlyExecutorService pool
                ? pool.getConfiguration().getMaxPoolSize()
                : Integer.MAX_VALUE;
    }

    @SuppressWarnings("PMD.AvoidAccessibilityAlteration") // see docs/contributing/private-details.md
    private static Method findConfigureCookie() {
        try {
            Method method = Request.class.getDeclaredMethod("configureSessionCookie", Cookie.class);
            method.setAccessible(true);
            return method;
        } catch (NoSuchMethodException e) {
            throw new IllegalStateException("klatch needs GlassFish 8", e);
        }
    }

    /** Notes that GlassFish is done with the request, and will reuse its objects. */
    void release() {
        released = true;
    }

    @Override
    public HttpServletRequest request() {
        return request;
    }

    @Override
    public HttpServletResponse response() {
        return response;
    }

    @Override
    public String decodedUri() {
        return request.getDecodedRequestURI();
    }

    @Override
    public void setHiddenAttribute(String name, Object value) {
        request.getGrizzlyRequest().setAttribute(name, value);
    }

    /** If the browser disconnects, GlassFish drops an asynchronous request without calling any listener. */
    @Override
    public AsyncContext asyncContext() {
        if (released || (async != null && !stream.isOpen())) {
            return null;
        }
        try {
            if (async == null && request.isAsyncStarted()) {
                async = request.getAsyncContext();
            }
            return async;
        } catch (IllegalStateException completedMeanwhile) {
            return null;
        }
    }

    @Override
    public int workers() {
        return workers;
    }

    @Override
    public void skipBody() {
        // Grizzly discards the rest of a body without occupying a thread.
    }

    @Override
    public SharedSession session() {
        return request.getSessionInternal(false) instanceof KlatchSession session ? session.shared() : null;
    }

    @Override
    public void forgetSession() {
        request.setRequestedSessionId(null);
    }

    @Override
    public void setRequestedSessionId(String id) {
        request.setRequestedSessionId(id);
    }

    @Override
    public void setCookies(Cookie... cookies) {
        request.clearCookies();
        request.setCookies(cookies);
    }

    @Override
    public String cookieName() {
        return module.getSessionCookieName();
    }

    @Override
    public Cookie newSessionCookie(String value) {
        var cookie = new Cookie(cookieName(), value);
        try {
            CONFIGURE_COOKIE.invoke(request, cookie);
        } catch (ReflectiveOperationException e) {
            throw new KlatchException(500, "Cannot configure the version cookie", e);
        }
        return cookie;
    }

    @Override
    public String format(Cookie cookie) {
        return CookieHeaderGenerator.generateHeader(
                cookie.getName(),
                cookie.getValue(),
                cookie.getMaxAge(),
                cookie.getDomain(),
                cookie.getPath(),
                cookie.getSecure(),
                cookie.isHttpOnly(),
                cookie.getAttributes());
    }

    @Override
    public void addSetCookie(String header) {
        response.getCoyoteResponse().addHeader("Set-Cookie", header);
    }

    @Override
    public void withholdSessionCookie() {
        withheld = true;
    }

    @Override
    public boolean hasOtherRoute(String sessionId) {
        return module.getJvmRoute() != null && !sentCookies.contains(sessionId + "." + module.getJvmRoute());
    }

    @Override
    public void reroute(String sessionId) {
        rerouted = true;
    }

    /**
     * Removes GlassFish's session cookie from the response, unless the browser needs it. Otherwise a slow request would
     * overwrite the cookie of a login in another tab. A cookie with which the application deletes the ID stays.
     */
    private void removeNeedlessCookie() {
        SharedSession session = session();
        if (withheld) {
            response.removeSessionCookies();
        } else if (session == null) {
            removeCookie("[0-9A-F]{32}-");
        } else if (module.getJvmRoute() != null && !rerouted && browserHas(session.getId())) {
            // With a jvmRoute, GlassFish sets the cookie in every response.
            removeCookie(Pattern.quote(session.getId() + "." + module.getJvmRoute()));
        }
    }

    private boolean browserHas(String sessionId) {
        return sentCookies.stream().anyMatch(cookie -> cookie.startsWith(sessionId));
    }

    private void removeCookie(String valuePrefix) {
        String header = Pattern.quote(cookieName() + "=") + valuePrefix + ".*";
        response.getCoyoteResponse().getResponse().getHeaders().removeHeaderMatches("Set-Cookie", header);
    }

    @Override
    public void intercept(Runnable beforeSending, BooleanSupplier stale) {
        hook = new CommitHook(response.getCoyoteResponse(), beforeSending, stale, this::removeNeedlessCookie);
        hook.start();
    }

    @Override
    public void stopIntercepting() {
        hook.stop();
    }

    @Override
    public void replaceWhileSending(FailurePage page) {
        hook.replaceWith(page);
    }

    @Override
    public void respondWith(FailurePage page, KlatchException cause) throws IOException {
        if (hook.hasReplacedBody()) {
            return;
        }
        if (response.isCommitted()) {
            abort(cause);
        } else {
            withheld = true;
            CommitHook.write(response.getCoyoteResponse(), page);
        }
    }

    @Override
    public void abort(KlatchException cause) {
        stream.terminateSilently();
    }

    @Override
    public void disconnect() {
        if (!released) {
            stream.terminateSilently();
        }
    }
}
