package klatch.spring.cache;

import java.io.Serializable;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletionStage;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.ResolvableType;
import org.springframework.util.ReflectionUtils;

/** Finds the classes that Java's serialization cannot keep, among the declared types of cached results and their fields. */
final class SerializableTypes {
    /** The results that cannot be cached. */
    final Set<String> certain = new TreeSet<>();
    /** The fields that cannot be cached unless they are null, and the abstract classes that rely on a subclass. */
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
            problems.add(place + type.getName() + ", which is not Serializable. " + adviceFor(type));
        } else if (type.isInterface() || type.getName().startsWith("java.")) {
            add(place, declared.as(Iterable.class).getGeneric(0), problems, depth + 1);
            add(place, declared.as(Map.class).getGeneric(0), problems, depth + 1);
            add(place, declared.as(Map.class).getGeneric(1), problems, depth + 1);
        } else if (!LostFields.writesItself(type)) {
            // The subclasses of an abstract class may write what it loses.
            Set<String> losses = Modifier.isAbstract(type.getModifiers()) ? likely : problems;
            LostFields.problemOf(type).ifPresent(loss -> losses.add(place + type.getSimpleName() + ". " + loss));
            if (seen.add(declared.toString())) {
                ReflectionUtils.doWithFields(
                        type,
                        field -> add(placeOf(field), ResolvableType.forField(field, declared), likely, depth + 1),
                        SerializableTypes::isWritten);
            }
        }
    }

    private static String adviceFor(Class<?> type) {
        if (type.getName().startsWith("org.springframework.")) {
            return "Cache its content instead"; // such as the body of a ResponseEntity
        }
        List<String> bases = LostFields.superclassesOf(type);
        if (bases.isEmpty()) {
            return "Make it so, even if only its subclasses are cached, or add a CacheSerializer bean";
        }
        return "Make it so, and also its superclasses with fields, " + String.join(" and ", bases)
                + ", or add a CacheSerializer bean";
    }

    private static String placeOf(Field field) {
        return "the cached field " + field.getDeclaringClass().getName() + "." + field.getName() + " holds ";
    }

    private static boolean isWritten(Field field) {
        return LostFields.isState(field) && Serializable.class.isAssignableFrom(field.getDeclaringClass());
    }
}
