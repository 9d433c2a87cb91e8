package klatch.glassfish;

import jakarta.servlet.http.HttpSession;
import jakarta.servlet.http.HttpSessionEvent;
import jakarta.servlet.http.HttpSessionIdListener;
import java.security.Principal;
import java.util.Set;
import klatch.manager.ContainerSession;
import klatch.manager.Exchange;
import klatch.manager.SharedSession;
import org.apache.catalina.SessionListener;
import org.apache.catalina.authenticator.Constants;
import org.apache.catalina.authenticator.SavedRequest;
import org.apache.catalina.connector.SessionTracker;
import org.apache.catalina.session.StandardSession;
import org.glassfish.soteria.servlet.AuthenticationData;

/** GlassFish's object for a {@link SharedSession}. */
@SuppressWarnings("serial") // only its attributes are serialized
final class KlatchSession extends StandardSession implements ContainerSession {
    /** The attribute in which Jakarta Security's form login keeps the user until the login is complete. */
    private static final String PENDING_LOGIN = "org.glassfish.soteria.authentication";

    private final GlassFishManager klatch;
    private final SharedSession shared;

    KlatchSession(GlassFishManager klatch, SharedSession shared) {
        super(klatch.module.getManager());
        this.klatch = klatch;
        this.shared = shared;
        attributes = shared.attributes();
        isValid = true;
        setSessionLock(null); // it only keeps the standard manager from ending a session that is in use
        super.getSession(); // creates the facade, which concurrent requests would each do
    }

    /** Reports whether a listener is the one with which Tyrus closes a session's WebSockets. */
    static boolean closesWebSockets(Object listener) {
        return "org.glassfish.tyrus.servlet.TyrusServletFilter"
                .equals(listener.getClass().getName());
    }

    @Override
    public SharedSession shared() {
        return shared;
    }

    @Override
    public HttpSession getSession() {
        Exchange.noteSpan();
        return super.getSession();
    }

    @Override
    public String getIdInternal() {
        return shared.getId();
    }

    @Override
    @SuppressWarnings("PMD.AvoidCatchingGenericException") // like GlassFish, it goes on after a listener has failed
    public void announceNewId(String newId, String oldId) {
        for (Object listener : context.getApplicationEventListeners()) {
            try {
                if (listener instanceof HttpSessionIdListener idListener) {
                    idListener.sessionIdChanged(new HttpSessionEvent(getSession()), oldId);
                }
            } catch (RuntimeException e) {
                log("A listener failed for " + this, e);
            }
        }
    }

    /**
     * Removes this session from a request's SessionTracker. The tracker would have the request's next session created
     * with the same ID, and then fail, because klatch chooses all IDs.
     */
    @Override
    public void addSessionListener(SessionListener listener) {
        if (listener instanceof SessionTracker tracker) {
            tracker.reset();
        } else {
            super.addSessionListener(listener);
        }
    }

    @Override
    public String toString() {
        return shared.toString();
    }

    @Override
    public boolean isValid() {
        return isValid;
    }

    @Override
    public boolean isExpiring() {
        return expiring;
    }

    @Override
    public void expire(boolean notify, boolean persistentRemove) {
        shared.expire(notify);
    }

    @Override
    public void endWithListeners() {
        super.expire(true, true);
    }

    @Override
    protected String[] keys() {
        return attributes.keySet().toArray(String[]::new);
    }

    @Override
    public void unbind(String name) {
        removeAttribute(name, true, false);
    }

    @Override
    public boolean excludes(String name, Object value) {
        return exclude(name) || !klatch.mayStore(name);
    }

    @Override
    public void closeWebSockets(Set<String> ids) {
        context.getSessionListeners().stream()
                .filter(KlatchSession::closesWebSockets)
                .forEach(closer -> closer.sessionDestroyed(new HttpSessionEvent(getSession())));
    }

    @Override
    public void endAccess() {
        super.endAccess();
        shared.flush();
    }

    @Override
    public Times times() {
        return new Times(creationTime, lastAccessedTime, thisAccessedTime);
    }

    @Override
    public void setTimes(Times times) {
        creationTime = times.created();
        lastAccessedTime = times.previousAccess();
        thisAccessedTime = times.latestAccess();
    }

    @Override
    public long localIdleMillis() {
        return System.currentTimeMillis() - thisAccessedTime;
    }

    @Override
    public int getMaxInactiveInterval() {
        return shared.getMaxInactiveInterval();
    }

    /** As in GlassFish's own sessions, 0 ends the session. */
    @Override
    public void setMaxInactiveInterval(int seconds) {
        shared.setMaxInactiveInterval(seconds);
        if (seconds == 0) {
            expire();
        }
    }

    @Override
    public Principal getPrincipal() {
        return shared.getPrincipal();
    }

    @Override
    public void setPrincipal(Principal principal) {
        // GlassFish can leave an incomplete login behind. After a logout, a later request could complete it.
        removeNote(Constants.FORM_PRINCIPAL_NOTE);
        unbind(PENDING_LOGIN);
        shared.setPrincipal(principal);
    }

    @Override
    public void setAttribute(String name, Object value) {
        if (PENDING_LOGIN.equals(name) && value instanceof AuthenticationData login) {
            beginLogin(login.getPrincipal());
        }
        super.setAttribute(name, value);
    }

    /**
     * Notes that a form login has accepted the password. GlassFish completes the login only after a redirect, perhaps on
     * another server. For klatch, the login is now, so that a revocation in between finds the session.
     */
    private void beginLogin(Object user) {
        Exchange.current().container.request().changeSessionId();
        shared.setNote(Constants.FORM_PRINCIPAL_NOTE, user);
    }

    @Override
    public String getAuthType() {
        return shared.getAuthType();
    }

    @Override
    public void setAuthType(String authType) {
        shared.setAuthType(authType);
    }

    @Override
    public Object getNote(String name) {
        return switch (name) {
            case Constants.FORM_REQUEST_NOTE ->
                shared.getNote(name) instanceof InterruptedRequest request ? request.restore() : null;
            case Constants.FORM_PRINCIPAL_NOTE -> shared.getNote(name);
            default -> super.getNote(name);
        };
    }

    @Override
    public void setNote(String name, Object value) {
        switch (name) {
            case Constants.FORM_REQUEST_NOTE ->
                shared.setNote(name, InterruptedRequest.of((SavedRequest) value, klatch.credentials()));
            case Constants.FORM_PRINCIPAL_NOTE -> beginLogin(value);
            default -> super.setNote(name, value);
        }
    }

    @Override
    public void removeNote(String name) {
        switch (name) {
            case Constants.FORM_REQUEST_NOTE, Constants.FORM_PRINCIPAL_NOTE -> {
                if (shared.getNote(name) != null) {
                    shared.setNote(name, null);
                }
            }
            default -> super.removeNote(name);
        }
    }

    @Override
    public void clearLocalNotes() {
        notes.clear();
    }
}
