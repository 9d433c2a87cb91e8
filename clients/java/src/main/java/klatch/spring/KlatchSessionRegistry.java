package klatch.spring;

import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import klatch.tomcat.KlatchManager;
import klatch.tomcat.SessionNotes;
import klatch.tomcat.UserSession;
import klatch.tomcat.UserSessions;
import org.apache.catalina.Session;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.session.SessionInformation;
import org.springframework.security.core.session.SessionRegistry;

/**
 * Makes {@code maximumSessions} hold across servers that use the Tomcat manager. To register a session, this class
 * stores a {@linkplain SessionNotes note} in that session. So the registration ends with the session, and a request can
 * check the registration of its own session without a call to the cluster.
 *
 * <p>The registry lists the calling request's session under that session's {@code getId()}. klatch stores no cookies,
 * so all other sessions are listed under the hashes of their IDs.
 */
final class KlatchSessionRegistry implements SessionRegistry, HashingRegistry {
    /**
     * The name of the session note that has the user's name. The note is missing or empty if the session is not
     * registered.
     */
    private static final String PRINCIPAL = "principal";

    private static final String EXPIRED = "expired";

    private final UserSessions users;
    private final SessionNotes notes;
    private final AtomicBoolean warned = new AtomicBoolean();
    /** Whether the calling thread is in {@link #withHashes}. */
    private final ThreadLocal<Boolean> onlyHashes = ThreadLocal.withInitial(() -> false);

    KlatchSessionRegistry(KlatchManager manager) {
        users = new UserSessions(manager);
        notes = new SessionNotes(manager);
    }

    @Override
    public List<Object> getAllPrincipals() {
        throw new UnsupportedOperationException("klatch cannot list all users. Its console lists all sessions");
    }

    @Override
    public List<SessionInformation> getAllSessions(Object principal, boolean includeExpired) {
        var sessions = new ArrayList<SessionInformation>();
        for (UserSession listed : users.list(nameOf(principal))) {
            String sessionId =
                    listed.isCurrent() && !onlyHashes.get() ? notes.current().getId() : notes.listedId(listed.getId());
            UnaryOperator<String> note = notesOf(sessionId);
            var information = new Information(principal, sessionId, Date.from(listed.getLastAccess()), note);
            if (isRegistered(note) && (includeExpired || !information.isExpired())) {
                sessions.add(information);
            }
        }
        return sessions;
    }

    @Override
    public <T> T withHashes(String sessionId, Function<String, T> function) {
        onlyHashes.set(true);
        try {
            return function.apply(notes.idOf(sessionId));
        } finally {
            onlyHashes.remove();
        }
    }

    /**
     * Returns a session's entry in the registry, or null if the session is not registered. The entry's principal is the
     * user's name as a string, and not the object that was registered.
     */
    @Override
    public SessionInformation getSessionInformation(String sessionId) {
        UnaryOperator<String> note = notesOf(sessionId);
        if (!isRegistered(note)) {
            return null;
        }
        String name = note.apply(PRINCIPAL);
        if (isCurrent(sessionId)) {
            checkListedAs(name);
            return new Information(name, sessionId, new Date(notes.current().getLastAccessedTime()), note);
        }
        return users.list(name).stream()
                .filter(listed -> listed.getId().equals(notes.idOf(sessionId)))
                .map(listed -> new Information(name, sessionId, Date.from(listed.getLastAccess()), note))
                .findAny()
                .orElse(null);
    }

    private void checkListedAs(String name) {
        Session session = notes.current();
        if (notes.hasOtherUser(session, name) && !warned.getAndSet(true)) {
            session.getManager()
                    .getContext()
                    .getLogger()
                    .warn("klatch: maximumSessions does not count a session whose "
                            + "Authentication has another name than the principal who logged in.");
        }
    }

    /** Does nothing, because the cluster records the time of the last request when the session is loaded. */
    @Override
    public void refreshLastRequest(String sessionId) {}

    @Override
    public void registerNewSession(String sessionId, Object principal) {
        write(sessionId, PRINCIPAL, nameOf(principal));
        write(sessionId, EXPIRED, "false");
    }

    @Override
    public void removeSessionInformation(String sessionId) {
        write(sessionId, PRINCIPAL, "");
    }

    private UnaryOperator<String> notesOf(String sessionId) {
        if (isCurrent(sessionId)) {
            return name -> notes.get(notes.current(), name);
        }
        String id = notes.idOf(sessionId);
        return id == null ? name -> null : notes.load(id)::get;
    }

    private void write(String sessionId, String name, String value) {
        if (isCurrent(sessionId)) {
            notes.set(notes.current(), name, value);
        } else if (notes.idOf(sessionId) != null) {
            notes.store(notes.idOf(sessionId), name, value);
        }
    }

    private boolean isCurrent(String sessionId) {
        Session current = notes.current();
        return current != null && current.getId().equals(sessionId);
    }

    private static boolean isRegistered(UnaryOperator<String> note) {
        String name = note.apply(PRINCIPAL);
        return name != null && !name.isEmpty();
    }

    private static String nameOf(Object principal) {
        return new UsernamePasswordAuthenticationToken(principal, null).getName();
    }

    @SuppressWarnings("serial") // it is useless without its registry
    private final class Information extends SessionInformation {
        Information(Object principal, String sessionId, Date lastRequest, UnaryOperator<String> note) {
            super(principal, sessionId, lastRequest);
            if (Boolean.parseBoolean(note.apply(EXPIRED))) {
                super.expireNow();
            }
        }

        /**
         * Marks the session as expired, but does not delete it. Spring finds the mark in the session's next request,
         * and runs its logout handlers. The remember-me cookie must end at once, because the session may time out
         * before that request comes.
         */
        @Override
        public void expireNow() {
            write(getSessionId(), EXPIRED, "true");
            notes.forgetDevice(notes.idOf(getSessionId()));
            super.expireNow();
        }
    }
}
