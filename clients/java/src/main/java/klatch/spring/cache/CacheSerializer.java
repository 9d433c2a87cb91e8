package klatch.spring.cache;

import java.io.IOException;
import java.util.function.Function;

/**
 * A bean of this type replaces Java's serialization for all caches. It must be thread-safe, and gets no null: klatch
 * stores that itself.
 */
public interface CacheSerializer {
    byte[] serialize(Object value) throws IOException;

    /** Returns a new object. If it throws, the read is a miss. */
    Object deserialize(byte[] bytes) throws IOException;

    /** Returns a serializer with these two methods, such as those of a {@code RedisSerializer}. */
    static CacheSerializer of(Function<Object, byte[]> serialize, Function<byte[], Object> deserialize) {
        return new CacheSerializer() {
            @Override
            public byte[] serialize(Object value) {
                return serialize.apply(value);
            }

            @Override
            public Object deserialize(byte[] bytes) {
                return deserialize.apply(bytes);
            }
        };
    }
}
