package klatch.common;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.security.Principal;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import klatch.client.KlatchException;

/** Finds the logged-in user in a session's attributes. */
public final class UserAttributes {
    public static final String SPRING = "SPRING_SECURITY_CONTEXT";
    public static final String SHIRO = "org.apache.shiro.subject.support.DefaultSubjectContext_PRINCIPALS_SESSION_KEY";
    /**
     * The methods that return the user of Spring's SecurityContext and of Shiro's PrincipalCollection. They are called
     * by reflection, because klatch's jar may be in Tomcat's lib folder, where Spring and Shiro are not visible.
     */
    private static final List<String> GETTERS = List.of("getAuthentication", "getPrimaryPrincipal");

    /**
     * The attributes that may hold the logged-in user. If several of them hold a user, the first in this list counts.
     */
    private final List<String> names = new ArrayList<>();
    /** The setting userAttribute, or null. */
    private final String configured;

    private final Warnings warnings;
    private volatile boolean foundUser;
    private volatile boolean missedUser;

    public UserAttributes(String configured, List<String> defaults, Warnings warnings) {
        this.configured = configured;
        this.warnings = warnings;
        for (String name : configured == null ? defaults : candidates(configured)) {
            names.add(Names.escape(name));
        }
        names.add(Names.PRINCIPAL);
    }

    /**
     * Returns the attributes that the setting userAttribute may refer to. Attribute names often contain dots, so
     * "a.b.c" may mean the attribute "a.b.c", the property c of "a.b", or the property b.c of "a".
     */
    public static List<String> candidates(String path) {
        var candidates = new ArrayList<String>();
        for (int end = path.length(); end > 0; end = path.lastIndexOf('.', end - 1)) {
            candidates.add(path.substring(0, end));
        }
        return candidates;
    }

    /** Also looks for the user in one of the container's notes. Call it before any other method. */
    public void addNote(String name) {
        names.add(Names.INTERNAL + name);
    }

    public List<String> names() {
        return names;
    }

    boolean isConfigured() {
        return configured != null;
    }

    /** Reports whether {@link #namedBy} has ever found a user. */
    boolean hasFoundUser() {
        return foundUser;
    }

    /** Reports whether there has been a login whose user the cluster could not be told. */
    boolean hasMissedUser() {
        return missedUser;
    }

    /** Notes that a filter keeps the attribute with the user out of the cluster. */
    public void excluded(String name) {
        missedUser = true;
        warnings.excludedUser(name);
    }

    public boolean isIdentifiedBy(String name) {
        return names.contains(name);
    }

    /**
     * Returns the name of the user in an attribute's value, or "" if there is none. This may run application code,
     * namely the value's getters.
     */
    public String namedBy(String name, Object value) {
        if (value == null || !isIdentifiedBy(name)) {
            return "";
        }
        Object user = followProperties(name, value);
        if (user != null && !(user instanceof Principal)) {
            user = unwrap(user);
        }
        if (user instanceof Principal) {
            user = ((Principal) user).getName();
        }
        if (user instanceof CharSequence || user instanceof Number || user instanceof UUID) {
            foundUser = true;
            return Names.ofUser(user.toString());
        }
        if (user != null && !user.equals(false)) {
            missedUser = true;
            warnings.unknownUser(name, user.getClass());
        }
        return "";
    }

    /**
     * Returns the part of an attribute's value that the setting userAttribute points to. For the setting
     * "login.account.id" and the attribute "login", that is {@code value.getAccount().getId()}. The result is null if
     * one of the properties is null or cannot be read.
     */
    private Object followProperties(String name, Object value) {
        String prefix = Names.unescape(name) + ".";
        if (configured == null || !configured.startsWith(prefix)) {
            return value;
        }
        Object found = value;
        for (String property : configured.substring(prefix.length()).split("\\.")) {
            try {
                found = found == null ? null : propertyOf(found, property);
            } catch (ReflectiveOperationException e) {
                missedUser = true;
                warnings.unreadableUser(property, found.getClass(), Objects.requireNonNullElse(e.getCause(), e));
                return null;
            }
        }
        return found;
    }

    /**
     * Returns a property of an object. For a map, that is the entry with the property's name. For any other object, it
     * is the result of the property's getter. If there is no getter, as in a record, it is the field of that name.
     */
    private static Object propertyOf(Object owner, String property) throws ReflectiveOperationException {
        if (owner instanceof Map) {
            return ((Map<?, ?>) owner).get(property);
        }
        String getter = "get" + capitalize(property);
        for (Method method : owner.getClass().getMethods()) {
            if (method.getName().equals(getter) && method.getParameterCount() == 0 && method.trySetAccessible()) {
                return method.invoke(owner);
            }
        }
        for (Class<?> type = owner.getClass(); type != null; type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (field.getName().equals(property) && field.trySetAccessible()) {
                    return field.get(owner);
                }
            }
        }
        throw new NoSuchFieldException(property);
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

    private static String capitalize(String name) {
        return name.isEmpty() ? name : Character.toUpperCase(name.charAt(0)) + name.substring(1);
    }
}
