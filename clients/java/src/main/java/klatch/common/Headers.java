package klatch.common;

/** Reads the values of HTTP headers. */
public final class Headers {
    private Headers() {}

    /** Reports whether a Content-Type, which may be null, is that of server-sent events. */
    public static boolean isEventStream(String contentType) {
        return hasType(contentType, "text/event-stream");
    }

    /** Reports whether a value, which may be null, is the given type with any parameters. */
    public static boolean hasType(String value, String type) {
        return value != null
                && value.stripLeading().regionMatches(true, 0, type, 0, type.length())
                && value.split(";", 2)[0].strip().length() == type.length();
    }
}
