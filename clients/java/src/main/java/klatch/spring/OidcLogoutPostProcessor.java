package klatch.spring;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.security.authentication.AuthenticationProvider;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.oauth2.server.authorization.oidc.authentication.OidcLogoutAuthenticationProvider;
import org.springframework.security.oauth2.server.authorization.oidc.authentication.OidcLogoutAuthenticationToken;

/**
 * Makes the logout endpoint of Spring's authorization server accept the ID tokens that its token endpoint has issued.
 * Both endpoints compute the claim "sid" from a session ID, but with klatch they would use different IDs:
 *
 * <ul>
 *   <li>The token endpoint gets no session cookie, so it takes the ID from the SessionRegistry. klatch stores no
 *       cookies, so the registry returns the session's hash.
 *   <li>The logout endpoint takes the ID from the browser's cookie. It would compute another "sid", and refuse the ID
 *       token.
 * </ul>
 *
 * <p>So this class gives the logout endpoint the hash in place of the cookie. That endpoint still refuses the ID token
 * of another session.
 */
final class OidcLogoutPostProcessor implements BeanPostProcessor {
    private final BeanFactory beans;

    OidcLogoutPostProcessor(BeanFactory beans) {
        this.beans = beans;
    }

    /**
     * Wraps the logout endpoint's AuthenticationProvider when Spring Security adds it to a filter chain. A provider
     * that the application declares as a bean is not wrapped when Spring creates that bean, because other beans may
     * inject the provider by its class.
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
