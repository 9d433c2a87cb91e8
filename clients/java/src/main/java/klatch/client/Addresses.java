package klatch.client;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The addresses that the client knows. It holds each configured URL and each discovered member as an {@link Endpoint},
 * and has one {@link Address} for each IP address and port that they resolve to. It is thread-safe.
 */
final class Addresses {
    private final Background background;
    private final Timing timing;
    /**
     * The IP addresses from each endpoint's last successful DNS lookup. Configured endpoints come first, so an address
     * that is both configured and learned counts as configured.
     */
    private final Map<Endpoint, List<InetAddress>> lookups = new LinkedHashMap<>();

    private volatile Map<InetSocketAddress, Address> current = Map.of();

    /** The configured endpoints whose first DNS lookup has not ended yet. */
    private final Set<Endpoint> unresolved = ConcurrentHashMap.newKeySet();

    private boolean closed;

    Addresses(List<Endpoint> configured, Background background, Timing timing) {
        this.background = background;
        this.timing = timing;
        configured.forEach(endpoint -> lookups.put(endpoint, List.of()));
        unresolved.addAll(configured);
    }

    List<Address> all() {
        return new ArrayList<>(current.values());
    }

    /**
     * Returns the addresses that may get calls, in a list that the caller may change. It leaves out the unreachable
     * ones, unless all are unreachable.
     */
    List<Address> usable() {
        List<Address> trusted = all();
        trusted.removeIf(address -> !address.isTrusted());
        var reachable = new ArrayList<>(trusted);
        reachable.removeIf(Address::isUnreachable);
        return reachable.isEmpty() ? trusted : reachable;
    }

    boolean anyReady() {
        return usable().stream().anyMatch(Address::isReady);
    }

    synchronized List<Endpoint> endpoints() {
        return new ArrayList<>(lookups.keySet());
    }

    synchronized List<Address> of(Endpoint endpoint) {
        var found = new ArrayList<Address>();
        for (InetAddress ip : lookups.getOrDefault(endpoint, List.of())) {
            found.add(current.get(new InetSocketAddress(ip, endpoint.port)));
        }
        return found;
    }

    /** Notes that a lookup has ended, even if it has failed. */
    void lookedUp(Endpoint endpoint) {
        unresolved.remove(endpoint);
    }

    boolean areConfiguredLookedUp() {
        return unresolved.isEmpty();
    }

    synchronized void resolved(Endpoint endpoint, List<InetAddress> ips) {
        if (!ips.equals(lookups.replace(endpoint, ips))) {
            update();
        }
    }

    /** Replaces the learned endpoints by the members that a node has listed, and returns those that are new. */
    synchronized List<Endpoint> learn(List<Endpoint> members) {
        var added = new ArrayList<Endpoint>();
        for (Endpoint member : members) {
            if (!closed && lookups.putIfAbsent(member, List.of()) == null) {
                added.add(member);
            }
        }
        lookups.keySet().removeIf(endpoint -> endpoint.isLearned() && !members.contains(endpoint));
        update();
        return added;
    }

    /** Forgets all addresses, and ends the requests in flight. */
    synchronized void close() {
        List<Address> last = all();
        closed = true;
        lookups.clear();
        update();
        last.forEach(Address::abort);
    }

    private void update() {
        var next = new LinkedHashMap<InetSocketAddress, Address>();
        lookups.forEach((endpoint, ips) -> {
            for (InetAddress ip : ips) {
                next.computeIfAbsent(new InetSocketAddress(ip, endpoint.port), place -> keepOrCreate(endpoint, place));
            }
        });
        for (Address old : current.values()) {
            if (next.get(old.socketAddress) != old) {
                old.pool.retire();
            }
        }
        current = next;
    }

    private Address keepOrCreate(Endpoint endpoint, InetSocketAddress place) {
        Address known = current.get(place);
        return known != null && known.endpoint.equals(endpoint)
                ? known
                : new Address(endpoint, place, background, timing);
    }
}
