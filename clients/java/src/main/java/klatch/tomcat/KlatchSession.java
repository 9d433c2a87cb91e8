package klatch.tomcat;

import jakarta.servlet.http.HttpSession;
import java.security.Principal;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import klatch.manager.ContainerSession;
import klatch.manager.CredentialFilter;
import klatch.manager.Exchange;
import klatch.manager.SharedSession;
import org.apache.catalina.Manager;
import org.apache.catalina.authenticator.Constants;
import org.apache.catalina.authenticator.SavedRequest;
import org.apache.catalina.session.StandardSession;
import org.apache.catalina.session.StandardSessionFacade;
import org.apache.catalina.util.SessionConfig;

/** Tomcat's object for a {@link SharedSession}. */
@SuppressWarnings("serial") // only its attributes are serialized
final class KlatchSession extends StandardSession implements ContainerSession {
    private static final Set<String> STORED_NOTES = Set.of(Constants.FORM_REQUEST_NOTE, Constants.SESSION_ID_NOTE);

    /** The listener that Tomcat puts in the attribute {@link WebSockets#ATTRIBUTE}, or null. */
    final AtomicReference<Object> socketCloser = new AtomicReference<>();

    private final KlatchManager klatch;
    private final SharedSession shared;

    KlatchSession(KlatchManager manager, SharedSession shared) {
        super(manager);
        this.klatch = manager;
        this.shared = shared;
        attributes = shared.attributes();
        facade = new StandardSessionFacade(this) {
            @Override
            public String getId() {
                manager.shared.knownIds.add(shared.visibleKey());
                return super.getId();
            }
        };
        isValid = true;
    }

    /** Reports whether Tomcat is set to keep a session alive for as long as a request uses it. */
    static boolean checksActivity(Manager manager) {
        return new StandardSession(manager) {
            boolean countsRequests() {
                return accessCount != null;
            }
        }.countsRequests();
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
    public String getId() {
        return shared.getId();
    }

    @Override
    public String getIdInternal() {
        return shared.getId();
    }

    @Override
    public void announceNewId(String newId, String oldId) {
        tellChangedSessionId(newId, oldId, true, true);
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
    public void expire(boolean notify) {
        shared.expire(notify);
    }

    @Override
    public void endWithListeners() {
        principal = getPrincipal(); // for the JAAS logout
        super.expire(true);
    }

    @Override
    public void unbind(String name) {
        removeAttributeInternal(name, true);
    }

    @Override
    public boolean excludes(String name, Object value) {
        return exclude(name, value);
    }

    @Override
    public AtomicReference<Object> ownAttribute(String name) {
        return WebSockets.ATTRIBUTE.equals(name) ? socketCloser : null;
    }

    @Override
    public void closeWebSockets(Set<String> ids) {
        WebSockets.close(this, ids);
    }

    @Override
    public void passivate() {
        shared.passivate();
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
        return super.getIdleTimeInternal();
    }

    /** Tomcat's admin application (/manager) uses this method to expire idle sessions, so it must not be too high. */
    @Override
    public long getIdleTimeInternal() {
        return shared.idleMillis();
    }

    @Override
    public int getMaxInactiveInterval() {
        return shared.getMaxInactiveInterval();
    }

    @Override
    public void setMaxInactiveInterval(int seconds) {
        shared.setMaxInactiveInterval(seconds);
    }

    @Override
    public Principal getPrincipal() {
        return shared.getPrincipal();
    }

    @Override
    public void setPrincipal(Principal principal) {
        shared.setPrincipal(principal);
    }

    @Override
    public String getAuthType() {
        return shared.getAuthType();
    }

    @Override
    public void setAuthType(String authType) {
        shared.setAuthType(authType);
    }

    private static boolean isStored(String note) {
        return STORED_NOTES.contains(note) || note.startsWith(SessionNotes.PREFIX);
    }

    @Override
    public Object getNote(String name) {
        if (!isStored(name)) {
            return super.getNote(name);
        }
        Object note = shared.getNote(name);
        Exchange exchange = Exchange.current();
        return shared.visibleKey().id().equals(note) && exchange != null ? exchange.requestedCookie(getId()) : note;
    }

    @Override
    public void setNote(String name, Object value) {
        if (Constants.SESSION_ID_NOTE.equals(name)) {
            // Tomcat's FORM login keeps the session cookie's value in this note. Store the cookie's hash instead:
            // klatch must not store cookies, and the cookie's route suffix may change. getNote turns the hash back into
            // the cookie.
            shared.setNote(name, klatch.shared.keyOf((String) value).id());
        } else if (isStored(name)) {
            if (value instanceof SavedRequest saved) {
                String cookie = SessionConfig.getSessionCookieName(klatch.getContext());
                SavedRequests.removeCredentials(saved, new CredentialFilter(cookie));
            }
            shared.setNote(name, value);
        } else {
            super.setNote(name, value);
        }
    }

    @Override
    public void removeNote(String name) {
        super.removeNote(name);
        if (isStored(name)) {
            shared.setNote(name, null);
        }
    }

    @Override
    public void clearLocalNotes() {
        notes.clear();
    }
}
