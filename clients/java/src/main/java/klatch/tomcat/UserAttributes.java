package klatch.tomcat;

import java.lang.reflect.Method;
import java.security.Principal;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import klatch.client.KlatchException;

/** Finds the logged-in user in a session's attributes. */
final class UserAttributes {
    static final String SPRING = "SPRING_SECURITY_CONTEXT";
    static final String SHIRO = "org.apache.shiro.subject.support.DefaultSubjectContext_PRINCIPALS_SESSION_KEY";
    /** Those of Spring's SecurityContext and Shiro's PrincipalCollection, which only the application can load. */
    private static final List<String> GETTERS = List.of("getAuthentication", "getPrimaryPrincipal");

    /** In the order of precedence. */
    private final List<String> names;

    private final Warnings warnings;

    UserAttributes(String configured, Warnings warnings) {
        this.names = configured == null
                ? List.of(SPRING, SHIRO, Names.PRINCIPAL)
                : List.of(Names.escape(configured), Names.PRINCIPAL);
        this.warnings = warnings;
    }

    List<String> names() {
        return names;
    }

    boolean isIdentifiedBy(String name) {
        return names.contains(name);
    }

    /** Returns the user that a state has after a change, or "". The attributes that name users must be decoded. */
    String of(State state, Collection<Attribute> changed) {
        var attributes = new HashMap<>(state.attributes);
        changed.forEach(attribute -> attributes.put(attribute.name, attribute));
        return names.stream()
                .filter(attributes::containsKey)
                .map(name -> attributes.get(name).user)
                .filter(user -> !user.isEmpty())
                .findFirst()
                .orElse("");
    }

    /** Returns the user that an attribute names, or "". It runs application code. */
    String namedBy(String name, Object value) {
        if (value == null || !isIdentifiedBy(name)) {
            return "";
        }
        Object user = value instanceof Principal ? value : unwrap(value);
        if (user instanceof Principal) {
            user = ((Principal) user).getName();
        }
        if (user == null || user instanceof CharSequence || user instanceof Number || user instanceof UUID) {
            return Names.ofUser(Objects.toString(user, ""));
        }
        warnings.unknownUser(name, user.getClass());
        return "";
    }

    private static Object unwrap(Object value) {
        for (Method method : value.getClass().getMethods()) {
            if (GETTERS.contains(method.getName()) && method.getParameterCount() == 0 && method.trySetAccessible()) {
                try {
                    return method.invoke(value);
                } catch (ReflectiveOperationException e) {
                    throw new KlatchException(500, "Cannot get the session's user from " + method, e);
                }
            }
        }
        return value;
    }
}
