package klatch.spring.session;

import klatch.common.UserAttributes;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.session.SaveMode;
import org.springframework.util.ClassUtils;
import org.springframework.web.context.WebApplicationContext;

/**
 * Decides whether a change in place is saved. A change in place modifies an attribute's object without a call of
 * setAttribute, as when a handler gets the cart and adds an item to it.
 */
final class SavePolicy {
    private static final boolean HAS_SECURITY = ClassUtils.isPresent(
            "org.springframework.security.core.context.SecurityContext", SavePolicy.class.getClassLoader());

    private final SaveMode mode;
    private final ConfigurableListableBeanFactory beans;

    SavePolicy(SaveMode mode, ConfigurableListableBeanFactory beans) {
        this.mode = mode;
        this.beans = beans;
    }

    /**
     * Reports whether a save must store changes inside this attribute's object, even without a call of setAttribute.
     *
     * @param fetched whether the application has asked for the attribute since the last save
     * @param locked whether the request has the session's lock
     */
    boolean savesInPlace(String name, Object value, boolean fetched, boolean locked) {
        if (mode == SaveMode.ALWAYS) {
            return true;
        }
        if (fetched && (mode == SaveMode.ON_GET_ATTRIBUTE || isSessionBean(name))) {
            return true;
        }
        // While the request has the lock, save changed objects without waiting for setAttribute. A handler may change
        // the cart in a locked block, and call setAttribute only after the block. The change would then be stored after
        // the lock was released.
        //
        // Do not do that for the security context. A handler may put another Authentication into it, to run one method
        // as another user, and that temporary login must not be saved.
        return locked && !isSecurityContext(name, value);
    }

    /**
     * Reports whether an attribute is a {@code @SessionScope} bean, whose changes klatch saves without waiting for
     * setAttribute. Spring calls setAttribute for such a bean only when the request ends, often after the response has
     * been sent. By then, the visitor's next request might have missed the change, and a failed save could not turn the
     * response into an error.
     */
    private boolean isSessionBean(String name) {
        return beans.containsBeanDefinition(name)
                && WebApplicationContext.SCOPE_SESSION.equals(
                        beans.getBeanDefinition(name).getScope());
    }

    private static boolean isSecurityContext(String name, Object value) {
        return name.equals(UserAttributes.SPRING) || (HAS_SECURITY && value instanceof SecurityContext);
    }
}
