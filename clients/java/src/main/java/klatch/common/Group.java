package klatch.common;

import java.nio.ByteBuffer;
import java.util.List;

/**
 * The encoded form of attributes that refer to each other. If the attribute "order" contains the object in "cart", the
 * Tomcat manager serializes both into one stream, so that other servers also get a single cart object.
 *
 * <p>The stream is stored as an attribute of its own. "cart" and "order" are each stored as a reference to the stream:
 * <code>{"Linked":["cart","order"]}</code>. A save that writes a reference also writes the stream. The stream is
 * deleted only by a save that replaces all references to it.
 *
 * <p>A reference can still lack its stream. Suppose that "cart" is declared independent (session.independent), and a
 * save loses a conflict. The node then stores only that save's independent attributes: it stores the reference in
 * "cart", but drops the stream. An attribute whose stream is missing reads as absent.
 */
public final class Group {
    public static final String TAG = "Linked";

    /** The names of the attributes, in alphabetical order. The stream has their values in the same order. */
    public final List<String> names;

    public final ByteBuffer bytes;

    public Group(List<String> names, ByteBuffer bytes) {
        this.names = names;
        this.bytes = bytes;
    }

    /** Returns the name of the attribute that holds the stream. */
    public static String streamName(List<String> names) {
        return Names.GROUP + Key.hash(String.join("\0", names));
    }

    /** Returns the names of a group's attributes, or an empty list if the encoded value is not a group. */
    public static List<String> membersOf(Object encoded) {
        return encoded instanceof Group group ? group.names : List.of();
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Group group && group.names.equals(names) && group.bytes.equals(bytes);
    }

    @Override
    public int hashCode() {
        return names.hashCode();
    }
}
