package klatch.servlet;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLDecoder;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BiPredicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The requests that a setting such as lockPaths selects. It is not for applications, and may change in any release. */
public final class PathPrefixes {
    private static final String METHOD =
            "GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|QUERY|PURGE|PROPFIND|PROPPATCH|MKCOL|COPY|MOVE|LOCK|UNLOCK|REPORT";
    private static final Pattern ENTRY = Pattern.compile("(?:(" + METHOD + ") )?(/.*)");
    /**
     * Detects an entry that could never match a request. Such an entry has a route pattern, a query, several paths, or
     * a part such as "//", which the container removes from each request's path.
     */
    private static final Pattern NOT_A_PREFIX = Pattern.compile("[*{<\\[(|\\\\]|/:|\\$$|[?#]|;| /|//|/\\.\\.?(/|$)");

    private static final Pattern DOT_SEGMENT = Pattern.compile("/(\\.|%2[eE]){1,2}([/;]|$)");

    /**
     * The methods that a POST may turn into, so that an entry for any of them also selects a POST. Spring's
     * HiddenHttpMethodFilter replaces a form's method by the value of the form's field _method. That filter runs after
     * klatch has decided whether to lock, so klatch sees only the POST.
     */
    private static final List<String> FORM_METHODS = List.of("POST", "PUT", "PATCH", "DELETE");

    /** The HTTP method of each entry, or null for an entry that covers all methods. */
    private final List<String> methods = new ArrayList<>();

    private final List<BiPredicate<String, String>> entries = new ArrayList<>();

    /**
     * Parses a list such as "/cart, POST /", which may be null.
     *
     * @throws IllegalArgumentException with the setting's name, if an entry is malformed
     */
    public PathPrefixes(String setting, String list) {
        if (list == null || list.isBlank()) {
            return;
        }
        for (String text : list.strip().split("\\s*,\\s*")) {
            Matcher entry = ENTRY.matcher(text.replaceFirst("/\\*$", "/"));
            if (!entry.matches() || NOT_A_PREFIX.matcher(entry.group(2)).find()) {
                throw new IllegalArgumentException(
                        setting + " must be plain prefixes such as \"/cart\" or \"POST /\", not \"" + text + "\"");
            }
            String listedMethod = entry.group(1);
            String prefix = decode(entry.group(2)).replaceFirst("/?$", "/");
            methods.add(listedMethod);
            entries.add((method, path) -> covers(listedMethod, method) && (path + "/").startsWith(prefix));
        }
    }

    /**
     * Decodes percent escapes. Plus signs are escaped first, because URLDecoder is meant for forms, and would turn them
     * into spaces.
     */
    private static String decode(String path) {
        return URLDecoder.decode(path.replace("+", "%2B"), UTF_8);
    }

    /**
     * Reports whether a request matches an entry of this list, and no entry of "exempt". For lockPaths, such a request
     * takes the session's lock.
     *
     * <p>If the URI has a "." or ".." segment, paths are ignored: the result is true if any entry covers the request's
     * method. Otherwise a visitor could avoid the lock on "/cart" by sending "/cart/..". The container takes that URI
     * for "/", but Spring MVC routes it to "/cart/{name}". Ordinary requests are not affected, since browsers never
     * send such a URI.
     *
     * @param path decoded and normalized, and without the context path
     * @param uri the path as the visitor has sent it
     */
    public boolean selects(String method, String path, String uri, PathPrefixes exempt) {
        List<String> meant = method.equalsIgnoreCase("POST") ? FORM_METHODS : List.of(method);
        if (meant.stream().noneMatch(this::lists)) {
            return false;
        }
        boolean selected = meant.stream().anyMatch(one -> matches(one, path)) && !exempt.matches(method, path);
        return selected || DOT_SEGMENT.matcher(uri).find();
    }

    private boolean lists(String method) {
        return methods.stream().anyMatch(listed -> covers(listed, method));
    }

    private boolean matches(String method, String path) {
        return entries.stream().anyMatch(entry -> entry.test(method, path));
    }

    /**
     * Reports whether an entry's method covers a request's method. It ignores case, because Tomcat passes on a
     * visitor's "post", which some frameworks take for POST.
     */
    private static boolean covers(String listed, String method) {
        return listed == null
                || listed.equalsIgnoreCase(method)
                || (listed.equals("GET") && method.equalsIgnoreCase("HEAD"));
    }
}
