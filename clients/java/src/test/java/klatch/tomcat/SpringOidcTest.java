package klatch.tomcat;

import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.security.oauth2.client.oidc.session.InMemoryOidcSessionRegistry;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;

/** Back-channel logout with the Tomcat manager. */
class SpringOidcTest extends SpringOidcFixture {
    static class OwnRegistry extends RelyingParty {
        @Bean
        OidcSessionRegistry registry() {
            return new InMemoryOidcSessionRegistry();
        }
    }

    @Override
    Boot launch(String route) {
        return new Boot(RelyingParty.class, "klatch.nodes=" + node, "klatch.route=" + route);
    }

    @Override
    boolean runsLogoutHandlers() {
        return true;
    }

    @Override
    String secretOf(Browser visitor) {
        return visitor.cookies.get("JSESSIONID").substring(0, 32);
    }

    @Test
    void registryInMemoryStopsTheStart() {
        Boot.assertRefused("InMemoryOidcSessionRegistry", OwnRegistry.class, "klatch.nodes=" + node);
    }
}
