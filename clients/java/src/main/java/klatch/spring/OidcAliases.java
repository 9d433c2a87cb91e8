package klatch.spring;

import java.util.ArrayList;
import java.util.List;
import klatch.common.UserAliases;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.core.ClaimAccessor;

/**
 * Derives the aliases that lead from an OpenID Connect logout token to the sessions that the token ends. An alias is a
 * hash of one of the identity provider's IDs: "sid" for the provider's session, or "sub" for the user. This class is
 * not for applications, and may change in any release.
 *
 * <p>A logout token has only those IDs, but klatch can list sessions only by the user's name. So:
 *
 * <ol>
 *   <li>Ann's login stores both aliases in her session, and records in {@link UserAliases} that they belong to Ann.
 *   <li>A logout looks up its token's alias there, and finds Ann.
 *   <li>The logout lists Ann's sessions, and ends each session that has the token's alias.
 * </ol>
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

    /**
     * Returns the aliases for a claim, "sid" or "sub". An alias is a hash of the issuer, a client ID and the claim, so
     * there is one for each client ID in the token's "aud". The list is empty if the token lacks the claim.
     */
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
