package klatch.spring.cache;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.OutputStream;
import java.util.List;
import java.util.Objects;
import klatch.common.Deserializer;
import org.springframework.core.ConfigurableObjectInputStream;

/** Uses Java's serialization, as Spring's cache on Redis does by default, with the same filter as the sessions. */
final class SerialCodec {
    private static final String NAME = "value";

    private final Deserializer deserializer;
    private final ClassLoader loader;

    /** The filter is the property klatch.serial-filter, or null. */
    SerialCodec(String filter, ClassLoader loader) {
        deserializer = new Deserializer(Objects.toString(filter, "").strip());
        this.loader = loader;
    }

    byte[] encode(Object value) {
        var bytes = new ByteArrayOutputStream();
        try (var out = new CheckedStream(bytes)) {
            out.writeObject(value);
        } catch (IOException e) {
            throw new IllegalArgumentException(
                    "A cached " + value.getClass().getName() + " must be Serializable: " + e, e);
        }
        return bytes.toByteArray();
    }

    Object decode(byte[] bytes) throws IOException {
        try {
            var in = new ConfigurableObjectInputStream(new ByteArrayInputStream(bytes), loader);
            return deserializer.read(in, List.of(NAME)).get(NAME);
        } catch (ClassNotFoundException | RuntimeException | LinkageError | StackOverflowError e) {
            throw new IOException(e);
        }
    }

    /** Refuses a value if any object in it would come back without some of its fields. */
    private static final class CheckedStream extends ObjectOutputStream {
        CheckedStream(OutputStream out) throws IOException {
            super(out);
            enableReplaceObject(true);
        }

        @Override
        protected Object replaceObject(Object object) {
            if (object != null) { // writeReplace may return null
                LostFields.problemOf(object.getClass()).ifPresent(problem -> {
                    throw new IllegalArgumentException(problem);
                });
            }
            return object;
        }
    }
}
