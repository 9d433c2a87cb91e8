package klatch.spring.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.Externalizable;
import java.io.IOException;
import java.io.ObjectInput;
import java.io.ObjectInputStream;
import java.io.ObjectOutput;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.time.LocalDate;
import java.util.AbstractList;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.core.ResolvableType;

/** Which superclasses that are not Serializable are harmless, both at the start and when a value is stored. */
@Tag("any-tomcat")
class LostFieldsTest {
    private final SerialCodec codec = new SerialCodec(null, LostFieldsTest.class.getClassLoader());

    static class Entity {
        int id;

        Entity withId(int newId) {
            id = newId;
            return this;
        }

        @Override
        public String toString() {
            return "entity " + id;
        }
    }

    static class Stateless {
        static final String KIND = "stateless";
        transient int hash;

        @Override
        public String toString() {
            return KIND;
        }
    }

    static class Tagged extends Stateless implements Serializable {}

    static class Written extends Entity implements Serializable {
        private void writeObject(ObjectOutputStream out) throws IOException {
            out.writeInt(id);
        }

        private void readObject(ObjectInputStream in) throws IOException {
            id = in.readInt();
        }
    }

    static class Inherited extends Written {}

    static class Replaced extends Entity implements Serializable {
        Object writeReplace() {
            return new Written().withId(id);
        }
    }

    static class Resolved extends Entity implements Serializable {
        Object readResolve() {
            return withId(7);
        }
    }

    public static class External extends Entity implements Externalizable {
        @Override
        public void writeExternal(ObjectOutput out) throws IOException {
            out.writeInt(id);
        }

        @Override
        public void readExternal(ObjectInput in) throws IOException {
            id = in.readInt();
        }
    }

    static class Pair extends AbstractList<Integer> implements Serializable {
        @Override
        public Integer get(int index) {
            return index;
        }

        @Override
        public int size() {
            return 2;
        }
    }

    record Day(LocalDate date, TimeUnit unit) implements Serializable {}

    static Stream<Object> completeValues() {
        return Stream.of(
                new Tagged(),
                new Written().withId(7),
                new Inherited().withId(7),
                new Replaced().withId(7),
                new Resolved().withId(7),
                new External().withId(7),
                new Pair(),
                new Day(LocalDate.EPOCH, TimeUnit.DAYS),
                new ArrayList<>(List.of(1)),
                new HashMap<>(Map.of(1, Set.of(2))),
                new TreeMap<>(Map.of(1, 2)));
    }

    @ParameterizedTest
    @MethodSource("completeValues")
    void valueThatLosesNothingIsAccepted(Object value) throws IOException {
        SerializableTypes types = typesOf(value.getClass());
        assertEquals(Set.of(), types.certain);
        assertEquals(Set.of(), types.likely);
        assertEquals(value.toString(), codec.decode(codec.encode(value)).toString());
    }

    static class Uncalled extends Entity {
        private void writeObject(ObjectOutputStream out) throws IOException {
            out.writeInt(id);
        }
    }

    static class Lossy extends Uncalled implements Serializable {}

    static class ReplacedByLossy implements Serializable {
        Object writeReplace() {
            return new Lossy();
        }
    }

    @Test
    void writeObjectOutsideASerializableClassSavesNothing() {
        assertEquals(1, typesOf(Lossy.class).certain.size());
        assertThrows(IllegalArgumentException.class, () -> codec.encode(new Lossy()));
    }

    @Test
    void replacementIsCheckedToo() {
        var e = assertThrows(IllegalArgumentException.class, () -> codec.encode(new ReplacedByLossy()));
        assertTrue(e.getMessage().contains(Entity.class.getName() + " [id]"), e.getMessage());
    }

    abstract static class Partial extends Entity implements Serializable {}

    @Test
    void abstractResultOnlyWarnsBecauseItsSubclassesMayWriteTheFields() {
        SerializableTypes types = typesOf(Partial.class);
        assertEquals(Set.of(), types.certain);
        assertEquals(1, types.likely.size());
    }

    private static SerializableTypes typesOf(Class<?> result) {
        var types = new SerializableTypes();
        types.addResult("find", ResolvableType.forClass(result));
        return types;
    }
}
