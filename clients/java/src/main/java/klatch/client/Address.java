package klatch.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.NetworkInterface;
import java.net.SocketException;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import klatch.client.ConnectionPool.Purpose;
import org.apache.hc.core5.net.Host;

/** An IP address with a port, its connections, and what probes and attempts have shown about it. It is thread-safe. */
final class Address {
    static final int MAX_CONNECTIONS = 64;

    /** The result of the last probe, from best to worst. */
    enum Readiness {
        READY,
        UNKNOWN,
        NOT_READY,
        UNREACHABLE;

        @Override
        public String toString() {
            return name().toLowerCase(Locale.ROOT).replace('_', '-');
        }
    }

    final Endpoint endpoint;
    final InetSocketAddress socketAddress;
    final ConnectionPool pool;
    final Lane ordinary;
    /**
     * The lane for attempts that wait for a lock. If they shared the ordinary one, they could fill it, and the lock's
     * holder could not save and release the lock.
     */
    final Lane waiting;

    final Lane probes;

    volatile Readiness readiness = Readiness.UNKNOWN;
    /** Why the address is not ready. */
    volatile String cause;
    /** Whether an attempt has failed since the last probe. */
    volatile boolean suspect;
    /** Whether a learned address has proved to be the listed member, and has accepted the token. */
    volatile boolean verified;

    /** When the last finished probe began, or null before the first. */
    volatile Long lastProbeBegan;

    private final String text;
    private final boolean local;
    private volatile String id;
    private volatile String name;

    Address(Endpoint endpoint, InetSocketAddress socketAddress, Background background, Timing timing) {
        this.endpoint = endpoint;
        this.socketAddress = socketAddress;
        pool = new ConnectionPool(endpoint, socketAddress, background, timing);
        ordinary = new Lane(pool, Purpose.ORDINARY, this::isBlamedBy, background);
        waiting = new Lane(pool, Purpose.LOCK_WAIT, this::isBlamedBy, background);
        probes = new Lane(pool, Purpose.PROBE, reply -> reply.status() != 200, background);
        text = new Host(socketAddress.getAddress().getHostAddress(), socketAddress.getPort()).toString();
        local = isLocal(socketAddress.getAddress());
        id = text;
    }

    private static boolean isLocal(InetAddress ip) {
        try {
            return ip.isLoopbackAddress() || NetworkInterface.getByInetAddress(ip) != null;
        } catch (SocketException e) {
            // The local interfaces could not be checked. Counting the address as remote only lowers its priority.
            return false;
        }
    }

    /**
     * Returns the best address for a call with the given {@linkplain Call#affinity key}, or null if there is none.
     * docs/contributing/clients.md explains the order, under "Choosing an address".
     */
    static Address best(List<Address> addresses, String key) {
        Comparator<Address> order = Comparator.<Address, Readiness>comparing(address -> address.readiness)
                .thenComparing(address -> address.suspect)
                .thenComparing(address -> !address.local)
                .thenComparing(address -> address.weight(key), (a, b) -> Arrays.compareUnsigned(b, a))
                .thenComparing(address -> !address.endpoint.isLearned());
        // A probe may change an address's state meanwhile. Sorting could throw for that, but min does not.
        return addresses.stream().min(order).orElse(null);
    }

    /**
     * Returns this node's weight for a call's {@linkplain Call#affinity key}. Every application server computes the
     * same weights and prefers the highest (rendezvous hashing). So a session's calls go to the node that has it
     * cached.
     */
    private byte[] weight(String key) {
        return Sha256.of((id + key).getBytes(UTF_8));
    }

    /** Notes which node has responded to a probe. */
    void identify(Reply probe) {
        id = Objects.toString(probe.json().get("id"), text);
        name = Objects.toString(probe.json().get("node"), name);
    }

    /** Returns the part of the node's ID that all nodes of its cluster share, or "" if it is unknown. */
    String cluster() {
        String[] parts = id.split("-", 2);
        return parts.length == 2 ? parts[0] : "";
    }

    boolean isSameNode(Address other) {
        return id.equals(other.id);
    }

    /**
     * Reports whether the address may get calls. Calls carry the API token and users' secrets, so an address from
     * discovery must first be {@link #verified}.
     */
    boolean isTrusted() {
        return verified || !endpoint.isLearned();
    }

    boolean isReady() {
        return readiness == Readiness.READY;
    }

    boolean isUnreachable() {
        return readiness == Readiness.UNREACHABLE;
    }

    /**
     * Reports whether a response means that the call should try another address. That is so if the node is faulty. It
     * is also so if a learned address refuses the token or the host, because another service may have taken over that
     * address.
     */
    boolean isBlamedBy(Reply reply) {
        return reply.blamesNode() || (reply.isDenied() && endpoint.isLearned());
    }

    /** Makes the dials and the requests in flight time out now. */
    void abort() {
        pool.abort();
        List.of(ordinary, waiting, probes).forEach(Lane::abort);
    }

    NodeHealth health() {
        return new NodeHealth(name, text, readiness.toString(), isReady() ? null : cause, endpoint.isLearned());
    }

    @Override
    public String toString() {
        return name == null ? text : name + " (" + text + ")";
    }
}
