package klatch.spring.session;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Objects;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.common.Deserializer;
import klatch.common.Values;
import org.springframework.core.ConfigurableObjectInputStream;
import org.springframework.util.SerializationUtils;

/** Converts between values and their stored form. As in Spring's repositories, each value is serialized alone. */
final class Codec {
    /**
     * A stored value cannot be deserialized, for example because its class has changed, or a serialization filter
     * rejects the class. The exception's cause has the reason.
     */
    static final class UnreadableException extends Exception {
        private static final long serialVersionUID = 1;

        UnreadableException(Throwable cause) {
            super(cause);
        }
    }

    final boolean ignoresUnreadable;
    private final Deserializer deserializer;
    private final ClassLoader loader;

    Codec(RepositorySettings settings, ClassLoader loader) {
        this.loader = loader;
        ignoresUnreadable = Deserializer.ignoresUnreadable(settings.get("on-unreadable"));
        deserializer = new Deserializer(Objects.toString(settings.get("serial-filter"), ""));
    }

    /**
     * Returns a value's stored form: JSON for a {@linkplain Values#isPlain string, boolean or number},
     * {@link Call#REMOVED} for null, and a ByteBuffer with Java's serialization for anything else.
     */
    static Object encode(String name, Object value) {
        if (Values.isPlain(value)) {
            return Values.encodePlain(value);
        }
        try {
            return ByteBuffer.wrap(SerializationUtils.serialize(value));
        } catch (RuntimeException e) {
            throw new KlatchException(500, "Cannot serialize session attribute \"" + name + "\"", e);
        }
    }

    /** Reverses {@link #encode}. */
    Object decode(String name, Object stored) throws UnreadableException {
        if (stored == Call.REMOVED) {
            return null;
        }
        try {
            if (!(stored instanceof ByteBuffer)) {
                return Values.decodePlain(stored);
            }
            var bytes = new ByteArrayInputStream(((ByteBuffer) stored).array());
            return deserializer
                    .read(new ConfigurableObjectInputStream(bytes, loader), List.of(name))
                    .get(name);
        } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError | StackOverflowError e) {
            throw new UnreadableException(e);
        }
    }
}
