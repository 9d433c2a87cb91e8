package klatch.spring.cache;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import klatch.cache.Codec;
import klatch.cache.Value;

/** Gives a value its bytes and its TTL, with the application's {@link CacheSerializer} and {@link TtlFunction}. */
final class Encoder implements Codec {
    /** The first byte of what is stored for a serializer. A value of Java's serialization begins with neither. */
    private static final byte NULL = 0;

    private static final byte OBJECT = 1;

    private static final Duration LOAD_TTL = Duration.ofMinutes(10);

    private final CacheProperties properties;
    private final SerialCodec standard;
    private final CacheSerializer serializer;
    private final TtlFunction ttls;

    /** "serializer" and "ttls" may be null. */
    Encoder(CacheProperties properties, SerialCodec standard, CacheSerializer serializer, TtlFunction ttls) {
        this.properties = properties;
        this.standard = standard;
        this.serializer = serializer;
        this.ttls = ttls;
    }

    /** Unless the application has set a TTL, only the result of a load expires. */
    Value encode(String cache, Object key, Object value, boolean isLoad) {
        return new Value(bytesOf(value), ttlOf(cache, key, value, isLoad), Keys.aliasesOf(key));
    }

    private Duration ttlOf(String cache, Object key, Object value, boolean isLoad) {
        Duration ttl = ttls == null ? null : ttls.getTimeToLive(cache, key, value);
        if (ttl == null) {
            return properties.ttl(cache).orElse(isLoad ? LOAD_TTL : Value.MAX_TTL);
        }
        if (ttl.isZero()) {
            return Value.MAX_TTL;
        }
        return ttl.isNegative() ? Duration.ZERO : ttl;
    }

    private byte[] bytesOf(Object value) {
        if (serializer == null) {
            return standard.encode(value);
        }
        if (value == null) {
            return new byte[] {NULL};
        }
        try {
            byte[] bytes = serializer.serialize(value);
            return ByteBuffer.allocate(1 + bytes.length).put(OBJECT).put(bytes).array();
        } catch (IOException e) {
            throw new IllegalArgumentException(
                    "Cannot serialize a cached " + value.getClass().getName() + ": " + e, e);
        }
    }

    @Override
    public Object decode(byte[] bytes) throws IOException {
        if (serializer == null) {
            return standard.decode(bytes);
        }
        if (bytes.length == 0 || (bytes[0] != NULL && bytes[0] != OBJECT)) {
            throw new IOException("the value was not written with a CacheSerializer");
        }
        try {
            return bytes[0] == NULL ? null : serializer.deserialize(Arrays.copyOfRange(bytes, 1, bytes.length));
        } catch (RuntimeException | LinkageError e) {
            throw new IOException(e);
        }
    }
}
