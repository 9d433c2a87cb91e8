package klatch.spring;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.security.authentication.AuthenticationProvider;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.oauth2.server.authorization.oidc.authentication.OidcLogoutAuthenticationProvider;
import org.springframework.security.oauth2.server.authorization.oidc.authentication.OidcLogoutAuthenticationToken;

/**
 * Makes the logout endpoint of Spring's authorization server work with klatch. That endpoint accepts an ID token only
 * if the token's claim "sid" matches the browser's session. Without this class, it would never match:
 *
 * <ul>
 *   <li>The token endpoint gets no session cookie, so it computes "sid" from the session's entry in the
 *       SessionRegistry. klatch's registry has only the session's hash.
 *   <li>The logout endpoint computes the expected "sid" from the browser's cookie.
 * </ul>
 *
 * <p>So this class gives the logout endpoint the session's hash in place of the cookie.
 */
final class OidcLogoutPostProcessor implements BeanPostProcessor {
    private final BeanFactory beans;

    OidcLogoutPostProcessor(BeanFactory beans) {
        this.beans = beans;
    }

    /**
     * Wraps the logout endpoint's AuthenticationProvider. Spring Security passes the provider to this method when it
     * builds a filter chain.
     *
     * <p>If the application declares the provider as a bean, it also comes here earlier, under its bean name. It is not
     * wrapped then, because the wrapper has another class, which would break injection by the provider's class.
     */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof OidcLogoutAuthenticationProvider && !beans.containsBean(name)) {
            SessionRegistry registry =
                    beans.getBeanProvider(SessionRegistry.class).getIfUnique();
            if (registry instanceof HashingRegistry) {
                return new Provider((AuthenticationProvider) bean, (HashingRegistry) registry);
            }
        }
        return bean;
    }

    private static final class Provider implements AuthenticationProvider {
        private final AuthenticationProvider delegate;
        private final HashingRegistry registry;

        Provider(AuthenticationProvider delegate, HashingRegistry registry) {
            this.delegate = delegate;
            this.registry = registry;
        }

        @Override
        public boolean supports(Class<?> type) {
            return delegate.supports(type);
        }

        @Override
        public Authentication authenticate(Authentication authentication) {
            var request = (OidcLogoutAuthenticationToken) authentication;
            String cookie = request.getSessionId();
            if (cookie == null) {
                return delegate.authenticate(request);
            }
            Authentication result =
                    registry.withHashes(cookie, hash -> delegate.authenticate(withSessionId(request, hash)));
            return withSessionId((OidcLogoutAuthenticationToken) result, cookie);
        }

        private static Authentication withSessionId(OidcLogoutAuthenticationToken token, String id) {
            var user = (Authentication) token.getPrincipal();
            String client = token.getClientId();
            String redirect = token.getPostLogoutRedirectUri();
            String state = token.getState();
            var copy = token.isAuthenticated()
                    ? new OidcLogoutAuthenticationToken(token.getIdToken(), user, id, client, redirect, state)
                    : new OidcLogoutAuthenticationToken(token.getIdTokenHint(), user, id, client, redirect, state);
            copy.setDetails(token.getDetails());
            return copy;
        }
    }
}
