package klatch.common;

import java.io.InvalidClassException;
import java.lang.System.Logger.Level;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import klatch.client.Client;

/** Logs each warning about an application once. It is thread-safe. */
public final class Warnings {
    /**
     * The most warnings that are ever logged. An application that generates attribute names could cause endless
     * different warnings, which would fill both the log and the set {@link #logged}.
     */
    private static final int MAX_WARNINGS = 1000;

    private final Set<String> logged = ConcurrentHashMap.newKeySet();
    private final Client.Log log;

    public Warnings(Client.Log log) {
        this.log = log;
    }

    public void unknownWebSockets() {
        once("websockets", "On this Tomcat, WebSockets may stay open after their session ends. Upgrade klatch's jar.");
    }

    public void busy(String name) {
        once("busy " + name, "A thread keeps changing session attribute \"%s\", so it is saved later.", name);
    }

    public void stillLocked(String name) {
        once(
                "locked " + name,
                "Vaadin keeps session attribute \"%s\" locked, so it is saved halfway through a change. "
                        + "Move slow work out of listeners and UI.access.",
                name);
    }

    public void unreadable(String name, Throwable cause, boolean ignored) {
        once(
                "unreadable " + classBehind(cause),
                "Session attribute \"%s\" cannot be read (%s). %s",
                name,
                cause,
                ignored ? "Such attributes are ignored." : "Such sessions end, and their users start afresh.");
    }

    /**
     * Returns the topic for a warning about a failed deserialization, so that each unreadable class gets one warning.
     * The topic names the class that could not be deserialized, if the exception reveals that class. If it does not,
     * the topic is the class whose code has thrown the exception.
     */
    private static String classBehind(Throwable cause) {
        if (cause instanceof InvalidClassException && ((InvalidClassException) cause).classname != null) {
            return ((InvalidClassException) cause).classname;
        }
        boolean namesClass = cause instanceof InvalidClassException
                || cause instanceof ClassNotFoundException
                || cause instanceof ClassCastException
                || cause instanceof LinkageError;
        StackTraceElement[] stack = cause.getStackTrace();
        return namesClass || stack.length == 0 ? cause.toString() : stack[0].getClassName();
    }

    public void sharedObject(String first, String second, Class<?> type) {
        once(
                "shared " + first + " " + second,
                "Session attributes \"%s\" and \"%s\" share a %s, which becomes two objects on "
                        + "other servers. If it changes, make it an attribute too.",
                first,
                second,
                type.getName());
    }

    public void unknownUser(String name, Class<?> type) {
        once(
                "user " + name + " " + type.getName(),
                "Session attribute \"%s\" names its user by a %s, so that user's sessions cannot be "
                        + "listed or revoked. Point userAttribute to a string, a number, a UUID or a Principal, "
                        + "which may be a property, as in \"credential.account\".",
                name,
                type.getName());
    }

    public void unreadableUser(String property, Class<?> type, Throwable cause) {
        once(
                "property " + property + " " + type.getName(),
                "userAttribute names the property \"%s\" of a %s, which cannot be read (%s), so such "
                        + "sessions cannot be listed or revoked.",
                property,
                type.getName(),
                cause);
    }

    public void excludedUser(String name) {
        once(
                "user " + name,
                "Session attribute \"%s\" names the user, but a filter excludes it, so that user's "
                        + "sessions cannot be listed or revoked.",
                name);
    }

    public void oidcLoginWithoutUser() {
        once(
                "oidc",
                "A session with an OpenID Connect login names no user, so a back-channel logout cannot end it. "
                        + "Set the attribute of klatch.user-attribute at each login, or remove that property.");
    }

    public void sessionFixation() {
        once(
                "fixation",
                "A user logged in without a new session ID, which allows session fixation. "
                        + "Call request.changeSessionId() at each login.");
    }

    /** Logs a warning, unless a warning with the same topic has been logged before. */
    public void once(String topic, String format, Object... arguments) {
        if (logged.size() < MAX_WARNINGS && logged.add(topic)) {
            log.write(Level.WARNING, "klatch: " + String.format(format, arguments), null);
        }
    }
}
