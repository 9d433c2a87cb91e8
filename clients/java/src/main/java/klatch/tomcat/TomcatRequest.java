package klatch.tomcat;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.RequestDispatcher;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Arrays;
import java.util.function.BooleanSupplier;
import klatch.client.KlatchException;
import klatch.manager.ContainerRequest;
import klatch.manager.FailurePage;
import klatch.manager.SharedSession;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.core.ApplicationSessionCookieConfig;
import org.apache.catalina.util.SessionConfig;
import org.apache.coyote.ActionCode;
import org.apache.tomcat.util.http.MimeHeaders;
import org.apache.tomcat.util.threads.ResizableExecutor;
import org.apache.tomcat.util.threads.ThreadPoolExecutor;

/** One of Tomcat's requests, and its response. */
final class TomcatRequest implements ContainerRequest {
    private final KlatchManager manager;
    private final Request request;
    private final Response response;
    private CommitHook hook;

    TomcatRequest(KlatchManager manager, Request request, Response response) {
        this.manager = manager;
        this.request = request;
        this.response = response;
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
        request.getCoyoteRequest().setAttribute(name, value);
    }

    @Override
    public AsyncContext asyncContext() {
        return request.getAsyncContextInternal();
    }

    @Override
    public int workers() {
        return switch (request.getConnector().getProtocolHandler().getExecutor()) {
            case ThreadPoolExecutor ownPool -> ownPool.getMaximumPoolSize();
            case ResizableExecutor inServerXml -> inServerXml.getMaxThreads();
            case null, default -> Integer.MAX_VALUE; // virtual threads, for example
        };
    }

    @Override
    public void skipBody() {
        request.getCoyoteRequest().action(ActionCode.DISABLE_SWALLOW_INPUT, null);
    }

    @Override
    public SharedSession session() {
        return request.getSessionInternal(false) instanceof KlatchSession session ? session.shared() : null;
    }

    @Override
    public void forgetSession() {
        Compatibility.recycleSessionInfo(request);
    }

    @Override
    public void setRequestedSessionId(String id) {
        request.setRequestedSessionId(id);
    }

    @Override
    public void setCookies(Cookie... cookies) {
        request.clearCookies();
        Arrays.stream(cookies).forEach(request::addCookie);
    }

    @Override
    public String cookieName() {
        return SessionConfig.getSessionCookieName(manager.getContext());
    }

    @Override
    public Cookie newSessionCookie(String value) {
        return ApplicationSessionCookieConfig.createSessionCookie(manager.getContext(), value, request.isSecure());
    }

    @Override
    public String format(Cookie cookie) {
        return response.generateCookieString(cookie);
    }

    @Override
    public void addSetCookie(String header) {
        response.getCoyoteResponse().addHeader("Set-Cookie", header);
    }

    @Override
    public void withholdSessionCookie() {
        MimeHeaders headers = response.getCoyoteResponse().getMimeHeaders();
        for (int i = headers.size() - 1; i >= 0; i--) {
            if (headers.getName(i).equalsIgnoreCase("Set-Cookie")
                    && headers.getValue(i).toString().startsWith(cookieName() + "=")) {
                headers.removeHeader(i);
            }
        }
    }

    @Override
    public boolean hasOtherRoute(String sessionId) {
        return manager.getJvmRoute() != null && !sessionId.equals(request.getRequestedSessionId());
    }

    @Override
    public void reroute(String sessionId) {
        request.changeSessionId(sessionId);
    }

    @Override
    public void intercept(Runnable beforeSending, BooleanSupplier stale) {
        hook = new CommitHook(manager.responseFields, response.getCoyoteResponse(), beforeSending, stale);
    }

    @Override
    public void stopIntercepting() {
        hook.remove();
    }

    @Override
    public void replaceWhileSending(FailurePage page) {
        response.getCoyoteResponse().reset();
        setHead(page);
        hook.replaceBody(page.body);
    }

    @Override
    public void respondWith(FailurePage page, KlatchException cause) throws IOException {
        if (hook.hasReplacedBody()) {
            response.setSuspended(true); // drops what is left in the buffers
        } else if (response.isCommitted()) {
            abort(cause);
        } else {
            request.removeAttribute(RequestDispatcher.ERROR_EXCEPTION);
            response.setSuspended(false);
            response.reset();
            setHead(page);
            response.getOutputStream().write(page.body);
        }
    }

    private void setHead(FailurePage page) {
        var head = response.getCoyoteResponse();
        head.setStatus(page.status);
        head.setContentType(page.contentType);
        if (page.retryAfter != null) {
            head.setHeader("Retry-After", page.retryAfter);
        }
    }

    @Override
    public void abort(KlatchException cause) {
        response.getCoyoteResponse().action(ActionCode.CLOSE_NOW, cause);
    }

    @Override
    public void disconnect() {
        hook.disconnect();
    }
}
