package klatch.manager;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.function.BooleanSupplier;
import klatch.client.KlatchException;

/** What an {@link Exchange} needs from the container's request and response, beyond the Servlet API. */
public interface ContainerRequest {
    /** Returns the container's own request, without any wrapper. */
    HttpServletRequest request();

    /** Returns the container's own response, without any wrapper. */
    HttpServletResponse response();

    /** Returns the decoded and normalized URI. It has the context path, but no path parameters. */
    String decodedUri();

    /** Sets an attribute that calls no listeners, and that the application cannot list or remove. */
    void setHiddenAttribute(String name, Object value);

    /**
     * Returns the context from the request's first startAsync, or null if there was none. Once the container has
     * dropped the request, the result is null or another object.
     */
    AsyncContext asyncContext();

    /** Returns how many threads serve this request's port, or Integer.MAX_VALUE if there is no limit. */
    int workers();

    /** Has the connection closed after the response, so that no thread waits for the rest of the request's body. */
    void skipBody();

    /** Returns the request's valid session as the container sees it, or null. It may ask the manager. */
    SharedSession session();

    /** Makes the request look like one without a session cookie. */
    void forgetSession();

    void setRequestedSessionId(String id);

    /** Replaces the cookies that the application finds in the request. */
    void setCookies(Cookie... cookies);

    /** Returns the name of the session cookie. */
    String cookieName();

    /** Returns a cookie with the session cookie's name and attributes. */
    Cookie newSessionCookie(String value);

    /** Returns the value of the Set-Cookie header for a cookie. */
    String format(Cookie cookie);

    /** Adds a Set-Cookie header, even in an included servlet. */
    void addSetCookie(String header);

    /** Keeps the response from setting the session cookie, so that the browser keeps its own. */
    void withholdSessionCookie();

    /** Reports whether this server has a route for sticky routing, and the browser's cookie for a session lacks it. */
    boolean hasOtherRoute(String sessionId);

    /** Sets the session cookie again, with this server's route. */
    void reroute(String sessionId);

    /**
     * Runs an action just before the response's headers are sent, and again just before the response is closed.
     *
     * @param stale reports whether the container has dropped the request, and may have reused its objects
     */
    void intercept(Runnable beforeSending, BooleanSupplier stale);

    void stopIntercepting();

    /** Sends a page in place of the application's response. Only the action of {@link #intercept} may call it. */
    void replaceWhileSending(FailurePage page);

    /**
     * Sends a page in place of the response of a request that has ended, or aborts the response if it has begun. It
     * sends nothing more after {@link #replaceWhileSending}.
     */
    void respondWith(FailurePage page, KlatchException cause) throws IOException;

    /** Closes the connection at once, so that the browser does not take the response for a complete one. */
    void abort(KlatchException cause);

    /** Closes the connection, and makes the application's next write fail. Any thread may call it. */
    void disconnect();
}
