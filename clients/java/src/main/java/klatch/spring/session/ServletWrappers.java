package klatch.spring.session;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.ServletContext;
import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.PrintWriter;
import java.util.Enumeration;
import klatch.common.Names;

/**
 * Wrappers for a servlet request, its response and its session. They tell {@link ServletVisit} what Spring Session does
 * not tell a repository, such as that the request has become asynchronous.
 */
final class ServletWrappers {
    private ServletWrappers() {}

    /** The request that the application gets. It wraps the session, and reports startAsync to {@link ServletVisit}. */
    static final class Request extends HttpServletRequestWrapper {
        private final ServletVisit visit;

        Request(HttpServletRequest request, ServletVisit visit) {
            super(request);
            this.visit = visit;
        }

        @Override
        public HttpSession getSession() {
            return getSession(true);
        }

        @Override
        public HttpSession getSession(boolean create) {
            HttpSession session = super.getSession(create);
            return session == null ? null : visit.wrap(session);
        }

        @Override
        public String getRequestedSessionId() {
            String id = super.getRequestedSessionId();
            if (visit.owns(id)) {
                visit.sessions.knownIds.add(visit.session.key);
            }
            return id;
        }

        @Override
        public Cookie[] getCookies() {
            if (!visit.device.hasCookie()) {
                return super.getCookies();
            }
            super.getSession(false); // loads the session, which may vouch for the remember-me cookie
            return visit.screen(super.getCookies());
        }

        @Override
        public AsyncContext startAsync() {
            return visit.follow(super.startAsync());
        }

        @Override
        public AsyncContext startAsync(ServletRequest request, ServletResponse response) {
            return visit.follow(super.startAsync(request, response));
        }
    }

    /**
     * The response that the application gets. Once loading or saving the session has failed, this response refuses to
     * be sent, so that an exception handler cannot turn klatch's 409 or 503 into another status.
     */
    static final class Response extends HttpServletResponseWrapper {
        private final ServletVisit visit;

        Response(HttpServletResponse response, ServletVisit visit) {
            super(response);
            this.visit = visit;
        }

        @Override
        public void addCookie(Cookie cookie) {
            if (visit.device.isSetBy(cookie)) {
                visit.run(() -> visit.device.set(cookie));
            }
            super.addCookie(cookie);
        }

        @Override
        public void addHeader(String name, String value) {
            noteHeader(name, value);
            super.addHeader(name, value);
        }

        @Override
        public void setHeader(String name, String value) {
            noteHeader(name, value);
            super.setHeader(name, value);
        }

        private void noteHeader(String name, String value) {
            if ("Set-Cookie".equalsIgnoreCase(name) && value != null && visit.device.isSetBy(value)) {
                visit.run(() -> visit.device.set(value));
            }
        }

        @Override
        public void sendRedirect(String location) throws IOException {
            visit.throwIfFailed();
            // Spring's sendRedirect saves the session before it sets the status. Set the status first, so that the save
            // tells the node about the redirect. The node needs that if a GET removes an attribute and loses a race:
            // with a redirect, the GET may be a logout link, and must get 409 instead of seeming to succeed.
            setStatus(SC_FOUND);
            super.sendRedirect(location);
        }

        @Override
        public void sendError(int status) throws IOException {
            visit.throwIfFailed();
            setStatus(status); // as in sendRedirect
            super.sendError(status);
        }

        @Override
        public void sendError(int status, String message) throws IOException {
            visit.throwIfFailed();
            setStatus(status);
            super.sendError(status, message);
        }

        @Override
        public void flushBuffer() throws IOException {
            visit.throwIfFailed();
            ServletStream stream = visit.eventStream();
            if (stream != null) {
                stream.throwIfEnded();
            }
            super.flushBuffer();
        }

        @Override
        public ServletOutputStream getOutputStream() throws IOException {
            visit.throwIfFailed();
            ServletStream stream = visit.eventStream();
            return stream == null ? super.getOutputStream() : stream.guard(super.getOutputStream());
        }

        @Override
        public PrintWriter getWriter() throws IOException {
            visit.throwIfFailed();
            ServletStream stream = visit.eventStream();
            return stream == null ? super.getWriter() : stream.guard(super.getWriter());
        }
    }

    /**
     * The session that the application gets. Spring's setAttribute and removeAttribute get the old value first. That
     * must not count as a read by the application, because reads can make a save lose a race. So this wrapper marks the
     * attribute as written before it calls Spring. Getting a marked attribute does not count as a read.
     */
    static final class WriteAware implements HttpSession {
        final HttpSession delegate;
        private final KlatchSession session;
        private final Attributes attributes;

        WriteAware(HttpSession delegate, KlatchSession session) {
            this.delegate = delegate;
            this.session = session;
            attributes = session.attributes;
        }

        @Override
        public void setAttribute(String name, Object value) {
            attributes.assign(Names.escape(name));
            delegate.setAttribute(name, value);
        }

        @Override
        public void removeAttribute(String name) {
            attributes.assign(Names.escape(name));
            delegate.removeAttribute(name);
        }

        @Override
        public Object getAttribute(String name) {
            return delegate.getAttribute(name);
        }

        @Override
        public Enumeration<String> getAttributeNames() {
            return delegate.getAttributeNames();
        }

        @Override
        public String getId() {
            session.stored.visit.sessions.knownIds.add(session.key);
            return delegate.getId();
        }

        @Override
        public long getCreationTime() {
            return delegate.getCreationTime();
        }

        @Override
        public long getLastAccessedTime() {
            return delegate.getLastAccessedTime();
        }

        @Override
        public ServletContext getServletContext() {
            return delegate.getServletContext();
        }

        @Override
        public int getMaxInactiveInterval() {
            return delegate.getMaxInactiveInterval();
        }

        @Override
        public void setMaxInactiveInterval(int seconds) {
            delegate.setMaxInactiveInterval(seconds);
        }

        @Override
        public void invalidate() {
            delegate.invalidate();
        }

        @Override
        public boolean isNew() {
            return delegate.isNew();
        }
    }

    /**
     * The request that Spring's resolver of session IDs gets while it writes the {@link VersionCookie}. That resolver
     * records each session ID that it sends in a request attribute. For the version cookie, it is given a version in
     * place of an ID. This wrapper ignores setAttribute, so that the version is not recorded as the session's ID.
     */
    static final class ReadOnlyRequest extends HttpServletRequestWrapper {
        ReadOnlyRequest(HttpServletRequest request) {
            super(request);
        }

        @Override
        public void setAttribute(String name, Object value) {}
    }

    /**
     * The response that Spring's resolver of session IDs gets while it writes the {@link VersionCookie}. This wrapper
     * turns the resolver's session cookie into the version cookie, and drops any other header that the resolver sets.
     */
    static final class VersionResponse extends HttpServletResponseWrapper {
        private final String value;

        VersionResponse(HttpServletResponse response, String value) {
            super(response);
            this.value = value;
        }

        @Override
        public void addHeader(String name, String header) {
            if (name.equalsIgnoreCase("Set-Cookie")) {
                super.addHeader(name, VersionCookie.header(header, value));
            }
        }

        @Override
        public void setHeader(String name, String header) {
            addHeader(name, header);
        }

        @Override
        public void addCookie(Cookie sessionCookie) {
            var cookie = new Cookie(sessionCookie.getName() + VersionCookie.SUFFIX, value);
            sessionCookie.getAttributes().forEach(cookie::setAttribute);
            super.addCookie(cookie);
        }
    }
}
