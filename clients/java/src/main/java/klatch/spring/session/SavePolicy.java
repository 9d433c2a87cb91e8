package klatch.spring.session;

import klatch.common.UserAttributes;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.session.SaveMode;
import org.springframework.util.ClassUtils;
import org.springframework.web.context.WebApplicationContext;

/** Decides which objects a save examines for changes in place, although the application has not assigned them. */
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
     * Reports whether a change in place of an attribute is saved.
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
        // While the request has the lock, save changes in place in every mode. A handler may change the cart in a
        // locked block, and call setAttribute only after the block. If the save waited for that setAttribute, the
        // change would be stored after the lock was released.
        //
        // The security context is exempt. A handler may put another Authentication into it for one call, and that
        // temporary login must not be saved.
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
