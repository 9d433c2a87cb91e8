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
import java.util.Locale;
import java.util.Map;
import java.util.function.Supplier;
import klatch.common.Names;

/**
 * Finds the stamps among one save's serialized objects, into which the node cannot look. A stamp is the current time,
 * a CSRF token, or Spring Security's OAuth tokens. Six requests may each replace one at once, and the last save wins.
 */
public final class Stamps {
    /** The most stamps that a save may name. */
    private static final int MAX_NAMES = 32;
    /** How far from the present the current time may be. The node has the same limits. */
    private static final Duration MAX_AGE = Duration.ofMinutes(5);
    /** The same for a sliding expiry. */
    private static final Duration MAX_EXPIRY = Duration.ofDays(1);
    /** Spring Security is optional, and klatch's jar may be in Tomcat's lib, which cannot load its classes. */
    private static final String OAUTH_CLIENT = "org.springframework.security.oauth2.client.OAuth2AuthorizedClient";

    final List<String> names = new ArrayList<>();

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
        if (value.getClass().getName().endsWith("CsrfToken")) {
            return true;
        }
        if (value instanceof HashMap) {
            return isRefreshed((Map<?, ?>) value, previous);
        }
        Instant time = timeOf(value);
        Duration limit = name.toLowerCase(Locale.ROOT).contains("expir") ? MAX_EXPIRY : MAX_AGE;
        return time != null && Duration.between(time, Instant.now()).abs().compareTo(limit) <= 0;
    }

    /** Reports whether a map is Spring Security's of authorized clients, from which none has been removed. */
    private boolean isRefreshed(Map<?, ?> clients, Supplier<Object> previous) {
        try {
            if (clients.isEmpty() || !clients.values().stream().allMatch(Stamps::isOAuthClient)) {
                return false;
            }
            Object old = previous == null ? Map.of() : previous.get();
            return old instanceof Map<?, ?> known && clients.keySet().containsAll(known.keySet());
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
