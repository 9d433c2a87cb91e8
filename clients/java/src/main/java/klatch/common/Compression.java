package klatch.common;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.zip.DataFormatException;
import java.util.zip.Deflater;
import java.util.zip.Inflater;

/**
 * Compresses large serialized values just before they are sent to the node. Changes are detected earlier, on the
 * uncompressed bytes, so an unchanged value costs no compression.
 *
 * <p>A compressed value has four parts: a magic number (4 bytes), the uncompressed length (4 bytes), a zlib stream (RFC
 * 1950), and padding (see {@link #MAX_RATIO}). It uses zlib because the Java libraries for Zstandard, which compresses
 * better, need native code or Unsafe.
 */
public final class Compression {
    /**
     * A stored value may expand to at most this many times its size. The cluster limits only a session's stored size,
     * so without this ratio, a small session could fill the JVM's heap. {@link #expand} refuses a value that would grow
     * more. To stay within the ratio, {@link #compress} pads a value that compresses too well.
     */
    public static final int MAX_RATIO = 16;

    private static final int MIN_BYTES = 4096;
    /**
     * The first four bytes of a compressed value: "KLZ1". No uncompressed value begins with them, since Java's
     * serialization begins with 0xACED.
     */
    private static final int MAGIC = 0x4B4C5A31;

    private static final int HEADER_BYTES = 2 * Integer.BYTES;

    private Compression() {}

    /** Returns the compressed form, or the argument if that is small or would not shrink by an eighth. */
    public static ByteBuffer compress(ByteBuffer plain) {
        int length = plain.remaining();
        if (length < MIN_BYTES) {
            return plain;
        }
        ByteBuffer out = ByteBuffer.allocate(length - length / 8).putInt(MAGIC).putInt(length);
        var deflater = new Deflater(Deflater.BEST_SPEED);
        try {
            deflater.setInput(plain.duplicate());
            deflater.finish();
            while (!deflater.finished() && out.hasRemaining()) {
                deflater.deflate(out);
            }
            int padded = Math.max(out.position(), length / MAX_RATIO);
            return deflater.finished() ? ByteBuffer.wrap(Arrays.copyOf(out.array(), padded)) : plain;
        } finally {
            deflater.end();
        }
    }

    /**
     * Reverses {@link #compress}. A value that is not compressed is returned unchanged. So is a corrupt one, which then
     * fails to deserialize, like any other unreadable attribute.
     */
    public static ByteBuffer expand(ByteBuffer stored) {
        ByteBuffer in = stored.duplicate();
        if (in.remaining() < HEADER_BYTES || in.getInt() != MAGIC) {
            return stored;
        }
        int length = in.getInt();
        if (length < 0 || length / MAX_RATIO > stored.remaining()) {
            return stored;
        }
        byte[] plain = new byte[length];
        var inflater = new Inflater();
        try {
            inflater.setInput(in);
            return inflater.inflate(plain) == length && inflater.finished() ? ByteBuffer.wrap(plain) : stored;
        } catch (DataFormatException e) {
            return stored;
        } finally {
            inflater.end();
        }
    }
}
