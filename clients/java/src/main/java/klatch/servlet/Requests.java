package klatch.servlet;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import klatch.common.Headers;

/**
 * Finds a request's route, and recognizes streams and downloads. It is not for applications, and may change in any
 * release.
 */
public final class Requests {
    /**
     * The value of Spring MVC's HandlerMapping.BEST_MATCHING_PATTERN_ATTRIBUTE. It is copied here because klatch's jar
     * may be in Tomcat's lib, from where it cannot load Spring's classes.
     */
    private static final String SPRING_PATTERN = "org.springframework.web.servlet.HandlerMapping.bestMatchingPattern";

    private Requests() {}

    /**
     * Returns the route under which a request's conflicts are listed. That is Spring MVC's pattern, such as
     * "/cart/{id}", if the request has one, and "path" if not.
     *
     * @param path the path with which the request has arrived, before any forward
     */
    public static String routeOf(HttpServletRequest request, String path) {
        Object withinServlet = request.getAttribute(SPRING_PATTERN);
        if (withinServlet == null) {
            return path;
        }
        String servlet = request.getPathInfo() == null ? "" : request.getServletPath();
        String pattern = servlet + withinServlet;
        // Developers copy routes from the list of conflicts into lockPaths, so a route must fit the request's original
        // path. Spring's pattern may not: after a forward or an error, it describes the page that the request was sent
        // on to. So return a pattern such as "/cart/{id}" only if the path begins with "/cart/".
        String[] parts = pattern.split("[{*?]", 2);
        boolean coversPath = parts.length == 2 && parts[0].startsWith("/") && path.startsWith(parts[0]);
        return coversPath ? pattern : path;
    }

    /**
     * Reports whether a response is an event stream or a download. Such a response can last long, so its request must
     * release the session's lock when the headers are sent. Otherwise the user's other pages would wait for the lock.
     */
    public static boolean isStreamOrDownload(HttpServletResponse response) {
        return Headers.isEventStream(response.getContentType())
                || Headers.hasType(response.getHeader("Content-Disposition"), "attachment");
    }

    /**
     * Waits until no other thread of the request is in a locked block. The wait has a timeout to prevent a deadlock,
     * because the other thread's block may be waiting for this thread.
     */
    public static boolean tryLock(Lock mutex, int seconds) {
        try {
            return mutex.tryLock() || mutex.tryLock(seconds, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return false;
        }
    }
}
