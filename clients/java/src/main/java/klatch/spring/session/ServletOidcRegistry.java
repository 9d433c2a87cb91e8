package klatch.spring.session;

import java.util.List;
import klatch.spring.OidcAliases;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;

/** Adapts {@link OidcLogins} to Spring Security on servlets. */
final class ServletOidcRegistry implements OidcSessionRegistry {
    private final Sessions sessions;

    ServletOidcRegistry(Sessions sessions) {
        this.sessions = sessions;
    }

    @Override
    public void saveSessionInformation(OidcSessionInformation login) {
        String user = login.getPrincipal().getName();
        sessions.oidcLogins.register(sessions.current.get(), login.getSessionId(), user, OidcAliases.ofLogin(login));
    }

    /**
     * Does nothing. Spring calls this method when a session ends or changes its ID. But the OpenID Connect login is
     * recorded in the session's attributes, so the record survives a change of ID, and ends with the session.
     */
    @Override
    public OidcSessionInformation removeSessionInformation(String sessionId) {
        return null;
    }

    @Override
    public Iterable<OidcSessionInformation> removeSessionInformation(OidcLogoutToken token) {
        sessions.oidcLogins.end(sessions.current.get(), OidcAliases.ofLogout(token));
        return List.of();
    }
}
