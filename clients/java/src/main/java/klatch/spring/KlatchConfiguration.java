package klatch.spring;

import java.util.ArrayList;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.ConfigurableBeanFactory;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportSelector;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** The beans of {@link KlatchAutoConfiguration}. */
@Configuration(proxyBeanMethods = false)
@Conditional(KlatchConfiguration.Enabled.class)
@Import({Actuator.Boot3.class, Actuator.Boot4.class, Actuator.Metrics.class, KlatchConfiguration.Integration.class})
class KlatchConfiguration {
    /**
     * Chooses between Spring Session and the Tomcat manager. The classes to import are named by strings, because some
     * of them may be impossible to load. The application may lack Spring Session or Tomcat, and klatch's jar for Tomcat
     * 9 lacks the classes for Spring Session and OpenID Connect.
     */
    static final class Integration implements ImportSelector {
        private static final String SPRING_SESSION = "klatch.spring.session.BootConfiguration";

        private final Settings settings;
        private final boolean servlets;

        Integration(Environment environment, BeanFactory beans) {
            settings = new Settings(environment);
            servlets = ((ConfigurableBeanFactory) beans).getRegisteredScope("session") != null; // WebFlux has none
        }

        static boolean usesSpringSession(Settings settings) {
            boolean available = isPresent("org.springframework.session.Session") && isPresent(SPRING_SESSION);
            return settings.usesSpringSession(available);
        }

        @Override
        public String[] selectImports(AnnotationMetadata metadata) {
            var imports = new ArrayList<String>();
            if (usesSpringSession(settings)) {
                Assert.state(
                        servlets || isPresent("org.springframework.session.ReactiveFindByIndexNameSessionRepository"),
                        "klatch needs Spring Session 3.3 or later on WebFlux");
                imports.add(SPRING_SESSION + (servlets ? "$Servlets" : "$WebFlux"));
            } else {
                Assert.state(servlets && isPresent("org.apache.catalina.Context"), Installer.NOT_TOMCAT);
                imports.add("klatch.spring.ManagerConfiguration");
                if (isPresent("org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry")) {
                    imports.add("klatch.spring.KlatchOidcSessionRegistry");
                }
            }
            if (isPresent("org.springframework.security.oauth2.server.authorization.oidc.authentication"
                    + ".OidcLogoutAuthenticationProvider")) {
                imports.add("klatch.spring.OidcLogoutPostProcessor");
            }
            return imports.toArray(String[]::new);
        }
    }

    static final class Enabled implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return new Settings(context.getEnvironment()).areEnabled();
        }
    }

    private static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, KlatchConfiguration.class.getClassLoader());
    }
}
