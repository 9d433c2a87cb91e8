package klatch.servlet;

import jakarta.servlet.Filter;
import jakarta.servlet.ServletContext;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import klatch.common.Warnings;

/**
 * Finds out which remember-me cookies a running application has, by asking Spring Security and Shiro. It calls their
 * public methods by reflection, because klatch's jar may be in Tomcat's lib folder, where they are not visible.
 */
final class RememberCookieNames {
    private static final String BEANS = "org.springframework.beans.factory.ListableBeanFactory";
    private static final String WEB = "org.springframework.security.web.";
    private static final String PROXY = WEB + "FilterChainProxy";
    private static final String CHAIN = WEB + "SecurityFilterChain";
    private static final String FILTER = WEB + "authentication.rememberme.RememberMeAuthenticationFilter";
    private static final String SERVICES = WEB + "authentication.RememberMeServices";

    private static final String SHIRO_ENVIRONMENT = "org.apache.shiro.env.Environment";
    private static final String SHIRO_SECURITY = "org.apache.shiro.mgt.DefaultSecurityManager";
    private static final String SHIRO_REMEMBER = "org.apache.shiro.web.mgt.CookieRememberMeManager";
    private static final String SHIRO_COOKIE = "org.apache.shiro.web.servlet.Cookie";

    private final ClassLoader loader;
    private final Warnings warnings;
    private final Set<String> names = new HashSet<>();

    private RememberCookieNames(ClassLoader loader, Warnings warnings) {
        this.loader = loader;
        this.warnings = warnings;
    }

    static Set<String> of(ServletContext application, ClassLoader loader, Warnings warnings) {
        var search = new RememberCookieNames(loader, warnings);
        try {
            for (String name : Collections.list(application.getAttributeNames())) {
                search.visit(application.getAttribute(name));
            }
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("klatch cannot find the application's remember-me cookies", e);
        }
        return Set.copyOf(search.names);
    }

    private void visit(Object object) throws ReflectiveOperationException {
        if (is(object, SERVICES)) {
            probe(object);
        } else if (is(object, SHIRO_COOKIE)) {
            names.add((String) get(object, SHIRO_COOKIE, "getName"));
        }
        for (Object child : childrenOf(object)) {
            visit(child);
        }
    }

    private Collection<?> childrenOf(Object object) throws ReflectiveOperationException {
        if (is(object, BEANS)) {
            return beansIn(object);
        }
        Map<String, String> getters = Map.of(
                PROXY, "getFilterChains",
                CHAIN, "getFilters",
                FILTER, "getRememberMeServices",
                SHIRO_ENVIRONMENT, "getSecurityManager",
                SHIRO_SECURITY, "getRememberMeManager",
                SHIRO_REMEMBER, "getCookie");
        for (Map.Entry<String, String> getter : getters.entrySet()) {
            if (is(object, getter.getKey())) {
                Object result = get(object, getter.getKey(), getter.getValue());
                return result instanceof Collection ? (Collection<?>) result : Collections.singleton(result);
            }
        }
        return List.of();
    }

    private List<Object> beansIn(Object factory) throws ReflectiveOperationException {
        Method ofType = type(BEANS).getMethod("getBeansOfType", Class.class, boolean.class, boolean.class);
        var beans = new ArrayList<Object>();
        for (String name : List.of(Filter.class.getName(), CHAIN, SHIRO_SECURITY)) {
            if (isPresent(name)) {
                beans.addAll(((Map<?, ?>) ofType.invoke(factory, type(name), false, true)).values());
            }
        }
        return beans;
    }

    /**
     * Learns the cookie's name from Spring's RememberMeServices, which has no public getter for it. After a failed
     * login, the services must cancel their cookie. So this method reports one, with a made-up request and response.
     */
    private void probe(Object services) throws ReflectiveOperationException {
        Method loginFail = type(SERVICES).getMethod("loginFail", HttpServletRequest.class, HttpServletResponse.class);
        try {
            loginFail.invoke(services, stub(HttpServletRequest.class), stub(HttpServletResponse.class));
        } catch (InvocationTargetException e) {
            warnings.once(
                    "remember " + services.getClass(),
                    "%s has thrown %s when asked to cancel its cookie. Unless it has cancelled the cookie first, "
                            + "klatch cannot revoke that cookie.",
                    services.getClass().getName(),
                    e.getCause());
        }
    }

    /** Returns a request or a response that has no content, and records the names of the cookies that it gets. */
    private Object stub(Class<?> type) {
        return Proxy.newProxyInstance(loader, new Class<?>[] {type}, (proxy, method, arguments) -> {
            if ("addCookie".equals(method.getName())) {
                names.add(((Cookie) arguments[0]).getName());
            } else if (method.getName().matches("(add|set)Header")
                    && "Set-Cookie".equalsIgnoreCase((String) arguments[0])) {
                names.add(((String) arguments[1]).split("=", 2)[0]);
            }
            return Map.<Class<?>, Object>of(boolean.class, false, int.class, 0, String.class, "")
                    .get(method.getReturnType());
        });
    }

    private Object get(Object owner, String type, String getter) throws ReflectiveOperationException {
        return type(type).getMethod(getter).invoke(owner);
    }

    private boolean is(Object object, String type) throws ClassNotFoundException {
        return isPresent(type) && type(type).isInstance(object);
    }

    private boolean isPresent(String type) {
        return loader.getResource(type.replace('.', '/') + ".class") != null;
    }

    private Class<?> type(String name) throws ClassNotFoundException {
        return Class.forName(name, false, loader);
    }
}
