package klatch.spring.cache;

import java.io.Externalizable;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.HashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletionStage;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.ResolvableType;
import org.springframework.util.ReflectionUtils;

/** Finds the classes that Java's serialization refuses, among the declared types of cached results and their fields. */
final class SerializableTypes {
    /** The results that cannot be cached. */
    final Set<String> certain = new TreeSet<>();
    /** The fields that are lost, or that cannot be cached unless they are null. */
    final Set<String> likely = new TreeSet<>();

    /** The types whose fields have been examined. */
    private final Set<String> seen = new HashSet<>();

    void addResult(String method, ResolvableType result) {
        Class<?> type = result.toClass();
        boolean isWrapper = type == Optional.class
                || CompletionStage.class.isAssignableFrom(type)
                || ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) != null;
        add(method + " caches ", isWrapper ? result.getGeneric(0) : result, certain, 0);
    }

    private void add(String place, ResolvableType declared, Set<String> problems, int depth) {
        Class<?> type = declared.toClass();
        if (depth > 16 || type.isPrimitive() || type == Object.class || type == Void.class) {
            return; // a type may contain itself, as in "class Tree extends ArrayList<Tree>"
        }
        if (type.isArray()) {
            add(place, declared.getComponentType(), problems, depth + 1);
        } else if (!Serializable.class.isAssignableFrom(type) && !Modifier.isAbstract(type.getModifiers())) {
            String advice = type.getName().startsWith("org.springframework.")
                    ? "Cache its content instead" // such as the body of a ResponseEntity
                    : "Make it so, even if only its subclasses are cached, or add a CacheSerializer bean";
            problems.add(place + type.getName() + ", which is not Serializable. " + advice);
        } else if (type.isInterface() || type.getName().startsWith("java.")) {
            add(place, declared.as(Iterable.class).getGeneric(0), problems, depth + 1);
            add(place, declared.as(Map.class).getGeneric(0), problems, depth + 1);
            add(place, declared.as(Map.class).getGeneric(1), problems, depth + 1);
        } else if (hasStandardForm(type) && seen.add(declared.toString())) {
            ReflectionUtils.doWithFields(type, field -> addLost(type, field), SerializableTypes::isState);
            ReflectionUtils.doWithFields(
                    type,
                    field -> add(placeOf(field), ResolvableType.forField(field, declared), likely, depth + 1),
                    SerializableTypes::isWritten);
        }
    }

    /** Java silently skips the fields of a superclass that is not Serializable, such as the ID in an entity's base. */
    private void addLost(Class<?> type, Field field) {
        Class<?> base = field.getDeclaringClass();
        if (Serializable.class.isAssignableFrom(type)
                && !isWritten(field)
                && !base.getName().startsWith("java.")) {
            likely.add("a cached " + type.getName() + " loses the fields of " + base.getName()
                    + ", which is not Serializable");
        }
    }

    private static String placeOf(Field field) {
        return "the cached field " + field.getDeclaringClass().getName() + "." + field.getName() + " holds ";
    }

    private static boolean hasStandardForm(Class<?> type) {
        return !Enum.class.isAssignableFrom(type)
                && !Externalizable.class.isAssignableFrom(type)
                && ReflectionUtils.findMethod(type, "writeReplace") == null
                && ReflectionUtils.findMethod(type, "writeObject", ObjectOutputStream.class) == null;
    }

    private static boolean isWritten(Field field) {
        return isState(field) && Serializable.class.isAssignableFrom(field.getDeclaringClass());
    }

    private static boolean isState(Field field) {
        return !Modifier.isStatic(field.getModifiers()) && !Modifier.isTransient(field.getModifiers());
    }
}
