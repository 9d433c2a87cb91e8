package klatch.spring.session;

import jakarta.enterprise.context.ConversationScoped;
import jakarta.enterprise.context.SessionScoped;
import jakarta.enterprise.inject.Any;
import jakarta.enterprise.inject.spi.Bean;
import jakarta.enterprise.inject.spi.CDI;
import jakarta.enterprise.inject.spi.PassivationCapable;
import jakarta.servlet.ServletContext;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import org.springframework.util.ClassUtils;

/**
 * Stops the start if the application keeps state in the container's own session. That session lies beneath Spring
 * Session's filter, so other servers never see it, and invalidate() does not end it: the user would stay logged in.
 */
final class ContainerState {
    private static final Pattern AUTH_METHOD = Pattern.compile("<auth-method>\\s*([^<]*?)\\s*<");
    /** The logins whose credentials come with each request. */
    private static final Set<String> WITHOUT_SESSION = Set.of("", "NONE", "BASIC", "DIGEST", "CLIENT-CERT", "SPNEGO");

    private ContainerState() {}

    /** Throws IllegalStateException if the application uses the container's login, or a session scope of CDI. */
    static void requireNone(ServletContext application) {
        Optional<String> found = loginInWebXml(application);
        if (found.isEmpty()
                && ClassUtils.isPresent("jakarta.enterprise.inject.spi.CDI", ContainerState.class.getClassLoader())) {
            found = Beans.findInSession();
        }
        if (found.isPresent()) {
            throw new IllegalStateException("klatch: " + found.get() + " uses the container's own session, which "
                    + "Spring Session can neither share nor end. On Tomcat and GlassFish, use klatch's session manager "
                    + "in place of Spring Session. Elsewhere, use Spring Security's login and Spring's @SessionScope");
        }
    }

    private static Optional<String> loginInWebXml(ServletContext application) {
        try (InputStream file = application.getResourceAsStream("/WEB-INF/web.xml")) {
            String text = file == null ? "" : new String(file.readAllBytes(), StandardCharsets.ISO_8859_1);
            return AUTH_METHOD
                    .matcher(text.replaceAll("(?s)<!--.*?-->", ""))
                    .results()
                    .map(match -> match.group(1))
                    .filter(method -> !WITHOUT_SESSION.contains(method))
                    .map(method -> "the container's login " + method + " in web.xml")
                    .findAny();
        } catch (IOException e) {
            throw new UncheckedIOException("klatch cannot read web.xml", e);
        }
    }

    /** Only this class needs CDI's types. */
    private static final class Beans {
        /** A container has beans in the session scope, such as the HttpSession, whether or not anything uses them. */
        private static final Pattern BUILT_IN = Pattern.compile("(jakarta|org\\.jboss\\.weld|org\\.glassfish"
                + "|com\\.sun\\.faces|org\\.apache\\.(myfaces|webbeans))\\..*");

        private static final String AUTO_APPLY_SESSION =
                "jakarta.security.enterprise.authentication.mechanism.http.AutoApplySession";

        /** Matches the IDs of the beans that Soteria adds for a login by form or by OpenID Connect. */
        private static final Pattern LOGIN = Pattern.compile("FormAuthenticationMechanismDefinition|OpenId Definition");

        static Optional<String> findInSession() {
            Set<Bean<?>> all;
            try {
                all = CDI.current().getBeanManager().getBeans(Object.class, Any.Literal.INSTANCE);
            } catch (IllegalStateException withoutCdi) {
                return Optional.empty();
            }
            return all.stream()
                    .flatMap(bean -> describe(bean).stream())
                    .sorted()
                    .findFirst();
        }

        private static Optional<String> describe(Bean<?> bean) {
            if (bean instanceof PassivationCapable named
                    && LOGIN.matcher(named.getId()).find()) {
                return Optional.of("the login of Jakarta Security");
            }
            String name = bean.getBeanClass().getName();
            boolean inSession =
                    Set.of(SessionScoped.class, ConversationScoped.class).contains(bean.getScope())
                            || Arrays.stream(bean.getBeanClass().getAnnotations())
                                    .anyMatch(found -> AUTO_APPLY_SESSION.equals(
                                            found.annotationType().getName()));
            return inSession && !BUILT_IN.matcher(name).matches()
                    ? Optional.of("the CDI bean " + name)
                    : Optional.empty();
        }
    }
}
