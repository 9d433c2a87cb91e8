package klatch.session;

import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.ConcurrentModificationException;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import klatch.common.Names;

/**
 * Finds the stamps among one save's changes. A stamp is a value that is simply replaced, such as the time of the last
 * request. Six requests may each refresh one at once, and the application does not mind whose value stays. This is a
 * guess. If it is wrong, the last save wins, as on a stock store.
 *
 * <p>Strings and numbers are stored as JSON, so the node sees by itself that one token or Long time replaces another.
 */
public final class Stamps {
    /** The most stamps that a save may name. */
    private static final int MAX_NAMES = 32;
    /** How far from the present a time may be. The node has the same limit. */
    private static final Duration MAX_AGE = Duration.ofDays(366);

    private static final Pattern CSRF_NAME = Pattern.compile("[cx]srf", Pattern.CASE_INSENSITIVE);
    /** Spring Security is optional, and klatch's jar may be in Tomcat's lib, which cannot load its classes. */
    private static final String OAUTH_CLIENT = "org.springframework.security.oauth2.client.OAuth2AuthorizedClient";

    final List<String> names = new ArrayList<>();

    /**
     * Whether another request has saved first. A new time or OAuth client is normally a real change, as "paidAt" is.
     * But six queries may each set the session's first "lastSeen", and five of them then replace one.
     */
    private final boolean raced;

    Stamps(boolean raced) {
        this.raced = raced;
    }

    /**
     * Examines a changed attribute.
     *
     * @param previous deserializes the value that the request has loaded, or is null if the attribute is new
     */
    public void examine(String name, Object value, Supplier<Object> previous) {
        if (value != null && names.size() < MAX_NAMES && isStamp(name, value, previous)) {
            names.add(Names.accepted(name));
        }
    }

    private boolean isStamp(String name, Object value, Supplier<Object> previous) {
        if (value instanceof String) {
            return previous == null && CSRF_NAME.matcher(name).find();
        }
        if (value.getClass().getName().endsWith("CsrfToken")) {
            return true;
        }
        if (previous == null && !raced) {
            return false;
        }
        if (value instanceof HashMap) {
            return isRefreshed((Map<?, ?>) value, previous);
        }
        Instant time = timeOf(value);
        return time != null && Duration.between(time, Instant.now()).abs().compareTo(MAX_AGE) <= 0;
    }

    /** Reports whether a map is Spring Security's of authorized clients, in which only tokens have changed. */
    private boolean isRefreshed(Map<?, ?> clients, Supplier<Object> previous) {
        try {
            if (clients.isEmpty() || !clients.values().stream().allMatch(Stamps::isOAuthClient)) {
                return false;
            }
            Object old = previous == null ? Map.of() : previous.get();
            if (!(old instanceof Map)) {
                return false;
            }
            Set<?> oldKeys = ((Map<?, ?>) old).keySet();
            return clients.keySet().containsAll(oldKeys) && (raced || clients.size() == oldKeys.size());
        } catch (ConcurrentModificationException e) {
            return false; // another thread is adding or removing an entry
        }
    }

    private static boolean isOAuthClient(Object value) {
        return value != null && OAUTH_CLIENT.equals(value.getClass().getName());
    }

    /** Returns the time in a value, or null. A mere date, such as that of a booking, is none. */
    private static Instant timeOf(Object value) {
        return switch (value) {
            case Instant time -> time;
            case OffsetDateTime time -> time.toInstant();
            case ZonedDateTime time -> time.toInstant();
            case LocalDateTime time -> time.atZone(ZoneId.systemDefault()).toInstant();
            case Calendar time -> time.toInstant();
            case Date time
            when !"java.sql.Date".equals(time.getClass().getName()) -> Instant.ofEpochMilli(time.getTime());
            case null, default -> null;
        };
    }
}
