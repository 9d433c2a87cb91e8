package klatch.spring.cache;

import java.io.Externalizable;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.util.ReflectionUtils;

/**
 * Finds the fields that Java's serialization skips without an error: those of a superclass that is not Serializable. If
 * User is Serializable and its BaseEntity is not, every cached User comes back with a null ID.
 */
final class LostFields {
    private static final ClassValue<Optional<String>> PROBLEMS = new ClassValue<>() {
        @Override
        protected Optional<String> computeValue(Class<?> type) {
            List<String> bases = superclassesOf(type);
            if (bases.isEmpty() || !Serializable.class.isAssignableFrom(type) || hasOwnForm(type)) {
                return Optional.empty();
            }
            return Optional.of("A cached " + type.getName() + " loses the fields of " + String.join(" and ", bases)
                    + ", because Java skips a superclass that is not Serializable. Make each one Serializable, mark "
                    + "fields that may be lost as transient, or add a CacheSerializer bean");
        }
    };

    private LostFields() {}

    /** Returns what an object of a Serializable class would lose, and the cure. It is empty if nothing is lost. */
    static Optional<String> problemOf(Class<?> type) {
        return PROBLEMS.get(type);
    }

    /**
     * Lists the superclasses that have state but are not Serializable, as in "shop.BaseEntity [id]". It leaves out the
     * JDK's, which an application cannot change.
     */
    static List<String> superclassesOf(Class<?> type) {
        var found = new ArrayList<String>();
        for (Class<?> base = type.getSuperclass(); base != null && !isInJdk(base); base = base.getSuperclass()) {
            if (!Serializable.class.isAssignableFrom(base)) {
                List<String> fields = Stream.of(base.getDeclaredFields())
                        .filter(LostFields::isState)
                        .map(Field::getName)
                        .toList();
                if (!fields.isEmpty()) {
                    found.add(base.getName() + " " + fields);
                }
            }
        }
        return found;
    }

    static boolean isState(Field field) {
        return !Modifier.isStatic(field.getModifiers()) && !Modifier.isTransient(field.getModifiers());
    }

    /** Reports whether a class chooses what to write, so that its fields say nothing about that. */
    static boolean writesItself(Class<?> type) {
        return Enum.class.isAssignableFrom(type)
                || Externalizable.class.isAssignableFrom(type)
                || ReflectionUtils.findMethod(type, "writeReplace") != null
                || hasStreamMethod(type, "writeObject", ObjectOutputStream.class);
    }

    /** Reports whether a class has code that could save or restore the fields of its superclasses. */
    private static boolean hasOwnForm(Class<?> type) {
        return writesItself(type)
                || ReflectionUtils.findMethod(type, "readResolve") != null
                || hasStreamMethod(type, "readObject", ObjectInputStream.class);
    }

    /** Java calls writeObject and readObject only in a class that is Serializable. */
    private static boolean hasStreamMethod(Class<?> type, String name, Class<?> stream) {
        Method method = ReflectionUtils.findMethod(type, name, stream);
        return method != null && Serializable.class.isAssignableFrom(method.getDeclaringClass());
    }

    private static boolean isInJdk(Class<?> type) {
        ClassLoader loader = type.getClassLoader();
        return loader == null || loader.equals(ClassLoader.getPlatformClassLoader());
    }
}
