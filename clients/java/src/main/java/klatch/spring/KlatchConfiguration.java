package klatch.spring;

import java.util.ArrayList;
import klatch.tomcat.UserSessions;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportSelector;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** The beans of {@link KlatchAutoConfiguration}. */
@Configuration(proxyBeanMethods = false)
@Conditional(KlatchConfiguration.Enabled.class)
@Import({Actuator.Boot3.class, Actuator.Boot4.class, Actuator.Metrics.class, KlatchConfiguration.Oidc.class})
class KlatchConfiguration {
    @Bean
    Installer klatchInstaller(ApplicationContext application) {
        Assert.state(
                !application.containsBean("springSessionRepositoryFilter"),
                "klatch.nodes is set, but Spring Session would replace klatch's sessions. Remove one of the two");
        return new Installer(new Settings(application.getEnvironment()));
    }

    @Bean
    UserSessions klatchUserSessions(Installer installer) {
        return new UserSessions(installer.manager);
    }

    /** With another user attribute, klatch does not list sessions under Spring Security's names. */
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.security.core.session.SessionRegistry")
    @ConditionalOnExpression("'${klatch.user-attribute:}' matches '|SPRING_SECURITY_CONTEXT'")
    static class Security {
        @Bean
        @ConditionalOnMissingBean
        SessionRegistry klatchSessionRegistry(Installer installer) {
            return new KlatchSessionRegistry(installer.manager);
        }
    }

    /** Imports by name, because the jar for Tomcat 9 lacks these classes, as Spring Security 5 lacks theirs. */
    static final class Oidc implements ImportSelector {
        @Override
        public String[] selectImports(AnnotationMetadata metadata) {
            var imports = new ArrayList<String>();
            if (isPresent("org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry")) {
                imports.add("klatch.spring.KlatchOidcSessionRegistry");
            }
            if (isPresent("org.springframework.security.oauth2.server.authorization.oidc.authentication"
                    + ".OidcLogoutAuthenticationProvider")) {
                imports.add("klatch.spring.OidcLogoutPostProcessor");
            }
            return imports.toArray(String[]::new);
        }
    }

    /** Fails before a class of Tomcat is loaded, so that the error can give the reason. */
    static final class Enabled implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            if (!new Settings(context.getEnvironment()).areEnabled()) {
                return false;
            }
            boolean servlets = context.getBeanFactory().getRegisteredScope("session") != null; // WebFlux has none
            Assert.state(servlets && isPresent("org.apache.catalina.Context"), Installer.NOT_TOMCAT);
            return true;
        }
    }

    private static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, KlatchConfiguration.class.getClassLoader());
    }
}
