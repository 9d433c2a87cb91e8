package klatch.spring;

import java.util.ArrayList;
import java.util.List;
import klatch.common.UserAliases;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.core.ClaimAccessor;

/**
 * Derives the {@linkplain UserAliases aliases} that lead from an OpenID Connect logout token to its sessions. It is not
 * for applications, and may change in any release.
 *
 * <p>A logout token names the provider's session ("sid"), or else the provider's ID of the user ("sub"). klatch can
 * list sessions only by the user's name. So Ann's login stores both claims as aliases of her name, and also in her
 * session. A token then leads to Ann, and to those of her sessions that have the token's alias.
 */
public final class OidcAliases {
    private OidcAliases() {}

    public static List<String> ofLogin(OidcSessionInformation login) {
        List<String> names = of(login.getPrincipal(), "sid");
        names.addAll(of(login.getPrincipal(), "sub"));
        return names;
    }

    public static List<String> ofLogout(OidcLogoutToken token) {
        return of(token, token.getSessionId() == null ? "sub" : "sid");
    }

    /** Returns an alias of the claim for each client ID in the token's "aud", or none if the token lacks the claim. */
    private static List<String> of(ClaimAccessor token, String claim) {
        var names = new ArrayList<String>();
        if (token.hasClaim(claim) && token.hasClaim("aud")) {
            for (String audience : token.getClaimAsStringList("aud")) {
                names.add(
                        UserAliases.of(token.getClaimAsString("iss"), audience, claim, token.getClaimAsString(claim)));
            }
        }
        return names;
    }
}
