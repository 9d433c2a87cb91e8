package klatch.spring.session;

import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.core.type.MethodMetadata;
import org.springframework.session.IndexResolver;
import org.springframework.session.ReactiveSessionRepository;
import org.springframework.session.SessionRepository;
import org.springframework.session.config.ReactiveSessionRepositoryCustomizer;
import org.springframework.session.config.SessionRepositoryCustomizer;
import org.springframework.util.Assert;

/** Stops the start if the application has beans that would bypass klatch, or that klatch would ignore. */
final class Compatibility implements BeanFactoryPostProcessor, BeanPostProcessor {
    private static final String SECOND_REPOSITORY =
            "klatch has found a second session repository, or its configuration: %s. Remove that, and any "
                    + "annotation such as @EnableRedisHttpSession or @EnableSpringHttpSession";

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        List<String> others = namesOf(beans, SessionRepository.class, ReactiveSessionRepository.class);
        others.remove("klatchSessionRepository");
        Stream.of("springSessionRepositoryFilter", "webSessionManager")
                .filter(beans::containsBeanDefinition)
                .filter(name -> !isOwn(beans.getType(name)))
                .forEach(others::add);
        Assert.state(others.isEmpty(), String.format(SECOND_REPOSITORY, others));

        List<String> ignored = namesOf(
                beans,
                SessionRepositoryCustomizer.class,
                ReactiveSessionRepositoryCustomizer.class,
                IndexResolver.class);
        Stream.of("springSessionDefaultRedisSerializer", "springSessionConversionService")
                .filter(beans::containsBean)
                .forEach(ignored::add);
        Assert.state(
                ignored.isEmpty(),
                "klatch cannot honor the beans " + ignored + ". It uses Java serialization, and indexes only users");
    }

    /**
     * Stops the start if the application declares Spring's SpringSessionBackedSessionRegistry, which cannot expire
     * klatch's sessions. The check looks at each bean's object, because the bean's declared type is often just
     * SessionRegistry.
     */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        Assert.state(
                !bean.getClass()
                        .getName()
                        .equals("org.springframework.session.security.SpringSessionBackedSessionRegistry"),
                "SpringSessionBackedSessionRegistry cannot expire klatch's sessions. Remove it, and inject klatch's "
                        + "SessionRegistry bean");
        return bean;
    }

    private static boolean isOwn(Class<?> type) {
        return type != null && type.getPackageName().equals(Compatibility.class.getPackageName());
    }

    private static List<String> namesOf(ConfigurableListableBeanFactory beans, Class<?>... types) {
        return Stream.of(types)
                .flatMap(type -> Stream.of(beans.getBeanNamesForType(type, true, false)))
                .collect(Collectors.toCollection(ArrayList::new));
    }

    /**
     * Skips one of klatch's beans if another session repository has already declared a bean of that name. The start
     * fails in either case, but this gives the better error. With two beans of one name, Spring Boot would fail first,
     * and advise allowing beans to be overridden. With one, {@link Compatibility} gets to run, and advises removing the
     * other repository.
     */
    static final class NameIsFree implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata bean) {
            return !context.getRegistry().containsBeanDefinition(((MethodMetadata) bean).getMethodName());
        }
    }
}
