package klatch.cache;

import java.io.IOException;

/** Converts the bytes of a {@link Value} back to an object, which may be null. It must be thread-safe. */
public interface Codec {
    /** Returns a new copy of the value. It throws IOException if it cannot, as when the value's class has changed. */
    Object decode(byte[] bytes) throws IOException;
}
