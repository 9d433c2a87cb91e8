package klatch.client;

import java.util.Collections;
import java.util.HashSet;
import java.util.Set;

/**
 * The attributes that a web request has read. Its save reports them to the node. If the request writes an attribute
 * first and gets it afterwards, that does not count as a read. This class is not thread-safe.
 */
public final class Reads {
    private final Set<String> names = new HashSet<>();
    private boolean listed;

    /** Records a read of an attribute. Finding that an attribute is absent is a read too. */
    public void add(String name) {
        names.add(name);
    }

    /** Notes that the request has seen which attributes exist. */
    public void addListing() {
        listed = true;
    }

    public void addAll(Reads other) {
        names.addAll(other.names);
        listed |= other.listed;
    }

    public Set<String> names() {
        return Collections.unmodifiableSet(names);
    }

    public boolean hasListing() {
        return listed;
    }
}
