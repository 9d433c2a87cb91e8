package klatch.tomcat;

import org.apache.catalina.connector.Request;

/** Names a request in the list of conflicts, from which the nodes derive lock paths. It is not about jvmRoute. */
final class Route {
    /** The value of HandlerMapping.BEST_MATCHING_PATTERN_ATTRIBUTE, a class that only the application can load. */
    private static final String SPRING_PATTERN = "org.springframework.web.servlet.HandlerMapping.bestMatchingPattern";

    private Route() {}

    /** Returns the path that lockPaths applies to. It is decoded, and has no context path and no path parameters. */
    static String pathOf(Request request) {
        String uri = request.getDecodedRequestURI();
        int start = request.getContext().getPath().length();
        return uri.length() > start ? uri.substring(start) : "/";
    }

    /** Returns Spring MVC's pattern for the path with which a request has arrived, or else that path. */
    static String of(Request request, String path) {
        Object withinServlet = request.getAttribute(SPRING_PATTERN);
        if (withinServlet == null) {
            return path;
        }
        String servlet = request.getPathInfo() == null ? "" : request.getServletPath();
        String pattern = servlet + withinServlet;
        // After a forward or an error, the pattern is that of another path, and locking that one would not help.
        String[] parts = pattern.split("[{*?]", 2);
        boolean coversPath = parts.length == 2 && parts[0].startsWith("/") && path.startsWith(parts[0]);
        return coversPath ? pattern : path;
    }
}
