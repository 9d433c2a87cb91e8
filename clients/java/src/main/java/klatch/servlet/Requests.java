package klatch.servlet;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;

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
        // If the request was forwarded, or has gone to an error page, Spring's pattern describes that target.
        // Developers copy the reported routes into lockPaths, which is compared only with a request's original path. So
        // return the pattern only if the original path begins with the pattern's text before its first wildcard.
        String[] parts = pattern.split("[{*?]", 2);
        boolean coversPath = parts.length == 2 && parts[0].startsWith("/") && path.startsWith(parts[0]);
        return coversPath ? pattern : path;
    }

    /**
     * Reports whether a response is an event stream or a download. The user goes on to other pages while such a
     * response lasts, so its request must release the lock when the headers are sent.
     */
    public static boolean isStreamOrDownload(HttpServletResponse response) {
        return hasType(response.getContentType(), "text/event-stream")
                || hasType(response.getHeader("Content-Disposition"), "attachment");
    }

    private static boolean hasType(String header, String type) {
        return header != null && header.split(";", 2)[0].strip().equalsIgnoreCase(type);
    }
}
