package klatch.client;

/**
 * A session could not be loaded, saved or ended. If that is the web request's own session, the request fails even if
 * the application catches the exception. The methods of {@code UserSessions} throw it too, and there the application
 * can catch it and go on. So does a cache whose invalidation has failed.
 *
 * <p>The message names no node, because Tomcat's default error page shows it to the visitor. The log has the names.
 */
public final class KlatchException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final int status;
    private boolean logged;
    private String description;

    /** Creates an exception with a {@linkplain #getStatus status}. The cause may be null. */
    public KlatchException(int status, String message, Throwable cause) {
        super(message, cause);
        this.status = status;
        description = message;
    }

    /**
     * Returns an exception that is marked as already logged, so that the code that catches it does not log it again. It
     * is for outages and conflicts, which the client logs itself, at a limited rate.
     */
    static KlatchException logged(int status, String message) {
        var e = new KlatchException(status, message, null);
        e.logged = true;
        return e;
    }

    /** Returns a {@linkplain #logged logged} exception with the status 503, whose message leaves out the details. */
    static KlatchException outage(String summary, String description) {
        KlatchException e = logged(503, summary + ". The log has the cause");
        e.description = description;
        return e;
    }

    /** {@return the message with its details, which may name nodes, and so is for a log and not for a response} */
    public String describe() {
        return description;
    }

    /** Reports whether the cause is an outage or a conflict that the client has logged already. */
    public boolean isLogged() {
        return logged;
    }

    /** {@return the status for the browser: 503 for an outage, 409 for a conflict, and otherwise 500} */
    public int getStatus() {
        return status;
    }
}
