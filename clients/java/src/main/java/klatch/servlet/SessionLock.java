package klatch.servlet;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.lang.System.Logger.Level;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Runs a few lines under the session's lock, which covers all servers.
 *
 * <pre>{@code
 * Object token = SessionLock.call(request, () -> {
 *     Object unused = session.getAttribute("token");
 *     session.removeAttribute("token");
 *     return unused;
 * });
 * }</pre>
 */
public final class SessionLock {
    private static final AtomicBoolean WARNED = new AtomicBoolean();

    /** Code that returns a T, or throws an E. */
    @FunctionalInterface
    public interface Block<T, E extends Throwable> {
        T run() throws E;
    }

    /** Runs the blocks of one request. It is for klatch's integrations, and may change in any release. */
    public interface Provider {
        /** The request attribute that holds the provider. */
        String ATTRIBUTE = Provider.class.getName();

        /** Reports whether klatch has given the request a session. */
        boolean hasSession();

        <T, E extends Throwable> T call(Block<T, E> block) throws E;
    }

    private SessionLock() {}

    /**
     * Locks the request's session, brings it up to date, runs the block, and returns the block's result. Before
     * returning, it saves the session and releases the lock, also if the block has thrown. A request that already had
     * the lock keeps it.
     *
     * <p>Bringing the session up to date may replace the session's objects, so call {@code getAttribute} again in and
     * after the block.
     *
     * <p>If klatch does not manage the session, as under MockMvc, the block runs in {@code synchronized (session)}
     * instead, and a warning is logged once.
     *
     * @param request a request that has not ended, or a wrapper of it. The caller need not be on the request's thread.
     * @throws klatch.client.KlatchException if the session has ended, or cannot be locked or saved
     * @throws IllegalStateException if the application has a second copy of klatch's jar
     */
    public static <T, E extends Throwable> T call(HttpServletRequest request, Block<T, E> block) throws E {
        Provider provider = providerOf(request);
        HttpSession session = request.getSession(false);
        if (provider != null && (session == null || provider.hasSession())) {
            return provider.call(block);
        }
        if (!WARNED.getAndSet(true)) {
            String warning = "klatch does not keep this request's session, so SessionLock only synchronizes on the"
                    + " HttpSession. That excludes no other server.";
            System.getLogger(SessionLock.class.getName()).log(Level.WARNING, warning);
        }
        if (session == null) {
            return block.run();
        }
        synchronized (session) {
            return block.run();
        }
    }

    private static Provider providerOf(HttpServletRequest request) {
        Object provider = request.getAttribute(Provider.ATTRIBUTE);
        if (provider != null && !(provider instanceof Provider)) {
            throw new IllegalStateException(
                    "The application has a second copy of klatch's jar. Give that dependency the scope provided");
        }
        return (Provider) provider;
    }
}
