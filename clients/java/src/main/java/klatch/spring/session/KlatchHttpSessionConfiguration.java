package klatch.spring.session;

import jakarta.servlet.ServletContext;
import jakarta.servlet.SessionCookieConfig;
import java.util.Optional;
import klatch.spring.RegistryCheck;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.session.security.web.authentication.SpringSessionRememberMeServices;
import org.springframework.session.web.http.CookieHttpSessionIdResolver;
import org.springframework.session.web.http.CookieSerializer;
import org.springframework.session.web.http.DefaultCookieSerializer;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.util.ClassUtils;

/**
 * Keeps a servlet application's sessions in klatch. Without Spring Boot, import this class in place of an annotation
 * such as {@code @EnableRedisHttpSession}. It reads {@code klatch.nodes}, {@code klatch.application} and the other
 * properties from the environment.
 */
@Configuration(proxyBeanMethods = false)
@Import({
    Compatibility.class,
    Sessions.class,
    ServletListeners.class,
    Registries.Servlets.class,
    Registries.OidcServlets.class,
    RegistryCheck.class
})
public class KlatchHttpSessionConfiguration {
    @Bean
    KlatchSessionRepository klatchSessionRepository(Sessions sessions) {
        return new KlatchSessionRepository(sessions);
    }

    @Bean
    @Conditional(Compatibility.NameIsFree.class)
    SessionFilter springSessionRepositoryFilter(
            Sessions sessions,
            ObjectProvider<HttpSessionIdResolver> resolver,
            ObjectProvider<CookieSerializer> serializer,
            ObjectProvider<ServletContext> container) {
        container.ifAvailable(ContainerState::requireNone);
        return new SessionFilter(sessions, resolver.getIfAvailable(() -> {
            var cookies = new CookieHttpSessionIdResolver();
            cookies.setCookieSerializer(serializer.getIfAvailable(() -> defaultSerializer(container.getIfAvailable())));
            return cookies;
        }));
    }

    @Bean
    @Conditional(HasWebSockets.class)
    static BeanPostProcessor klatchServletSockets(ObjectProvider<Sessions> sessions) {
        return new ServletSockets(sessions);
    }

    /**
     * Configures the session cookie from web.xml, exactly as Spring Session does. An application that moves to klatch
     * thus keeps its cookie's name, domain and path.
     */
    private static CookieSerializer defaultSerializer(ServletContext container) {
        var serializer = new DefaultCookieSerializer();
        if (isPresent("org.springframework.security.web.authentication.RememberMeServices")) {
            serializer.setRememberMeRequestAttribute(SpringSessionRememberMeServices.REMEMBER_ME_LOGIN_ATTR);
        }
        SessionCookieConfig cookie;
        try {
            cookie = container == null ? null : container.getSessionCookieConfig();
        } catch (UnsupportedOperationException e) {
            // The container refuses getSessionCookieConfig if Spring was started by a listener that was added in code,
            // and not in web.xml. Keep Spring Session's default cookie settings in that case.
            return serializer;
        }
        if (cookie != null) {
            Optional.ofNullable(cookie.getName()).ifPresent(serializer::setCookieName);
            serializer.setDomainName(cookie.getDomain());
            serializer.setCookiePath(cookie.getPath());
            serializer.setCookieMaxAge(cookie.getMaxAge());
        }
        return serializer;
    }

    private static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, KlatchHttpSessionConfiguration.class.getClassLoader());
    }

    static final class HasWebSockets implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return isPresent("org.springframework.web.socket.WebSocketSession")
                    && isPresent("org.springframework.web.servlet.HandlerMapping");
        }
    }
}
