package klatch.spring;

import java.util.Set;
import java.util.stream.Stream;
import klatch.common.UserAttributes;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/**
 * Stops the start if Spring Security would keep a session registry in one server's memory. Such a registry misses the
 * logins on other servers, so neither maximumSessions nor a back-channel logout reaches those sessions. It also misses
 * that a session has ended on another server, and counts that session against its user's limit forever.
 *
 * <p>This class refers to Spring Security's classes by name, because an application may lack them. It is not for
 * applications, and may change in any release.
 */
public final class RegistryCheck implements BeanPostProcessor {
    private static final Set<String> IN_MEMORY = Set.of(
            "org.springframework.security.core.session.SessionRegistryImpl",
            "org.springframework.security.core.session.InMemoryReactiveSessionRegistry",
            "org.springframework.security.oauth2.client.oidc.session.InMemoryOidcSessionRegistry",
            "org.springframework.security.oauth2.client.oidc.server.session.InMemoryReactiveOidcSessionRegistry");
    private static final String REGISTRY = "org.springframework.security.core.session.SessionRegistry";
    /** The filter that maximumSessions adds on servlets. */
    private static final String LIMIT_FILTER = "org.springframework.security.web.session.ConcurrentSessionFilter";

    private final ConfigurableApplicationContext application;

    RegistryCheck(ConfigurableApplicationContext application) {
        this.application = application;
    }

    /**
     * Checks each object that Spring initializes. Checking the bean definitions would not be enough. A definition
     * usually names only the interface SessionRegistry, and not the registry's class. And the filter that
     * maximumSessions adds has no definition at all.
     */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        for (Class<?> type = bean.getClass(); type != null; type = type.getSuperclass()) {
            if (IN_MEMORY.contains(type.getName())) {
                throw new IllegalStateException("The bean " + name + " is Spring's " + type.getSimpleName()
                        + ", which misses the logins and logouts on other servers. Remove it. klatch then provides "
                        + "a registry bean for all servers");
            }
            if (type.getName().equals(LIMIT_FILTER)) {
                checkLimitUsesBean();
            }
        }
        return bean;
    }

    /**
     * Stops the start if maximumSessions uses a registry that is not a bean, as with {@code sessionRegistry(new
     * SessionRegistryImpl())}. Such a registry probably knows only one server's sessions.
     *
     * <p>This method runs when Spring initializes the filter for maximumSessions. That filter does not reveal its
     * registry, so the check is indirect. klatch's registry bean is lazy, and is created only when something asks for
     * it. So if no registry bean has been created by now, the filter cannot be using one.
     */
    private void checkLimitUsesBean() {
        ConfigurableListableBeanFactory beans = application.getBeanFactory();
        Class<?> registry = ClassUtils.resolveClassName(REGISTRY, application.getClassLoader());
        if (Stream.of(beans.getBeanNamesForType(registry, true, false)).anyMatch(beans::containsSingleton)) {
            return;
        }
        Assert.state(
                hasSpringsUsers(application.getEnvironment()),
                "With klatch.user-attribute, klatch provides no SessionRegistry, so maximumSessions would miss the "
                        + "logins and logouts on other servers. Remove that property, or replace maximumSessions with "
                        + "the cluster's session.per-user");
        throw new IllegalStateException("The SessionRegistry of maximumSessions is not a bean. Spring's own registries "
                + "do not work with klatch, so remove the call of sessionRegistry(). If your registry is shared by "
                + "all servers, declare it as a bean, and inject it without @Lazy");
    }

    /**
     * Reports whether klatch's session registries can work. They look up a user's sessions by Spring Security's name
     * for the user, so klatch must store the sessions under that same name. klatch does so unless klatch.user-attribute
     * points to something other than Spring's security context.
     */
    static boolean hasSpringsUsers(Environment environment) {
        String attribute = environment.getProperty("klatch.user-attribute", "");
        return attribute.isEmpty() || attribute.equals(UserAttributes.SPRING);
    }

    /** The condition for {@link #hasSpringsUsers}. */
    public static final class HasSpringsUsers implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return hasSpringsUsers(context.getEnvironment());
        }
    }
}
