package klatch.manager;

import klatch.client.ClientSettings;

/** The settings that all containers have. Null or blank selects the default. The manual describes each. */
public final class ManagerSettings {
    public final ClientSettings client = new ClientSettings();

    public String lockPaths;
    public String noLockPaths;
    public String requestUriIgnorePattern;
    public String userAttribute;
    public String serialFilter;
    public String onUnreadable;
    public int cacheSize = 10_000;

    /** Returns a setting's value without surrounding spaces, or null if nothing is left. */
    public static String stripToNull(String value) {
        return value == null || value.isBlank() ? null : value.strip();
    }

    /** Throws IllegalArgumentException with the message, unless the condition holds. */
    public static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }
}
