package klatch.client;

/** What a client knew about one address at one moment. */
public final class NodeHealth {
    private final String name;
    private final String address;
    private final String state;
    private final String cause;
    private final boolean learned;

    NodeHealth(String name, String address, String state, String cause, boolean learned) {
        this.name = name;
        this.address = address;
        this.state = state;
        this.cause = cause;
        this.learned = learned;
    }

    /** Returns the node's name, or null if it has never responded. */
    public String getName() {
        return name;
    }

    /** Returns the IP address and the port. */
    public String getAddress() {
        return address;
    }

    /** Returns the result of the last probe: "ready", "not-ready", "unreachable" or, before the first, "unknown". */
    public String getState() {
        return state;
    }

    /** Returns why the last probe did not find the address ready, or null. */
    public String getCause() {
        return cause;
    }

    /** Reports whether the address comes from discovery, and not from the setting {@code nodes}. */
    public boolean isLearned() {
        return learned;
    }
}
