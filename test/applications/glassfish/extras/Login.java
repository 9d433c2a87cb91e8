package application;

import jakarta.annotation.Priority;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.enterprise.inject.Alternative;
import jakarta.security.enterprise.authentication.mechanism.http.FormAuthenticationMechanismDefinition;
import jakarta.security.enterprise.authentication.mechanism.http.LoginToContinue;
import jakarta.security.enterprise.credential.Credential;
import jakarta.security.enterprise.credential.UsernamePasswordCredential;
import jakarta.security.enterprise.identitystore.CredentialValidationResult;
import jakarta.security.enterprise.identitystore.IdentityStoreHandler;
import java.util.Set;

/**
 * Jakarta Security's form login, which the shop can have in place of the one in its web.xml. It replaces the default
 * IdentityStoreHandler, which fails on Embedded GlassFish 8.0.5 even without klatch.
 */
@ApplicationScoped
@Alternative
@Priority(1)
@FormAuthenticationMechanismDefinition(
    loginToContinue = @LoginToContinue(loginPage = "/login.html", errorPage = "/login.html"))
public class Login implements IdentityStoreHandler {
  @Override
  public CredentialValidationResult validate(Credential credential) {
    return credential instanceof UsernamePasswordCredential form && form.compareTo(form.getCaller(), "secret")
        ? new CredentialValidationResult(form.getCaller(), Set.of("user"))
        : CredentialValidationResult.INVALID_RESULT;
  }
}
