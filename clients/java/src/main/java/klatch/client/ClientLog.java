package klatch.client;

import java.lang.System.Logger.Level;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import klatch.client.Address.Readiness;

/**
 * Logs when a node or the cluster becomes unavailable, and when it recovers. It does not log each failed call, which
 * would flood the log in an outage. It is thread-safe.
 */
final class ClientLog {
    private static final long RECOVERY_NANOS = TimeUnit.SECONDS.toNanos(10);
    private static final int MAX_NODES = 10_000;

    private final Client.Log log;
    private final Addresses addresses;
    private final List<Endpoint> configured;
    private final Map<Endpoint, String> lookupFailures = new HashMap<>();
    /**
     * Whether each node was ready at its last probe. The key of a configured node is its address. The key of a learned
     * node is its member ID, because such a node may come back at another address after a failure.
     */
    private final Map<Object, Boolean> wasReady = new LinkedHashMap<>(16, 0.75f, true);

    private boolean started;

    private volatile boolean failing;
    private long lastFailure;

    ClientLog(Client.Log log, Addresses addresses) {
        this.log = log;
        this.addresses = addresses;
        this.configured = addresses.endpoints();
    }

    synchronized void lookupFailed(Endpoint endpoint, UnknownHostException e) {
        if (!started) {
            lookupFailures.put(endpoint, "cannot resolve " + e.getMessage());
            logStart();
        }
    }

    synchronized void probed(Address address) {
        // A member's host name may resolve to several addresses, while the member listens on only one. So it counts as
        // ready if any of them is.
        boolean ready = address.endpoint.isLearned()
                ? addresses.of(address.endpoint).stream().anyMatch(Address::isReady)
                : address.isReady();
        Object node = address.endpoint.isLearned() ? address.endpoint.memberId : address.socketAddress;
        boolean neverUsed = address.endpoint.isLearned() && !ready && !wasReady.containsKey(node);
        if (neverUsed || !addresses.all().contains(address)) {
            return;
        }
        boolean changed = Boolean.valueOf(!ready).equals(wasReady.put(node, ready));
        if (wasReady.size() > MAX_NODES) {
            wasReady.remove(wasReady.keySet().iterator().next());
        }
        if (!started) {
            logStart();
        } else if (changed && ready) {
            log(Level.INFO, "klatch: node " + address + " is ready again");
        } else if (changed) {
            log(
                    Level.WARNING,
                    "klatch: node " + address + " is " + (address.isUnreachable() ? "unreachable: " : "not ready: ")
                            + address.cause);
        }
    }

    /**
     * Logs the line that names the ready nodes at startup, once every configured URL has been probed or has failed to
     * resolve.
     */
    private void logStart() {
        var problems = new ArrayList<String>();
        for (Endpoint endpoint : configured) {
            List<Address> resolved = addresses.of(endpoint);
            if ((resolved.isEmpty() && !lookupFailures.containsKey(endpoint))
                    || resolved.stream().anyMatch(address -> address.readiness == Readiness.UNKNOWN)) {
                return;
            }
            if (resolved.stream().noneMatch(Address::isReady)) {
                problems.add(
                        endpoint + ": " + (resolved.isEmpty() ? lookupFailures.get(endpoint) : resolved.get(0).cause));
            }
        }
        started = true;
        List<Address> ready = addresses.all();
        ready.removeIf(address -> !address.isReady());
        String line = ready.isEmpty() ? "klatch: no node is ready" : "klatch: ready nodes: " + ready;
        if (problems.isEmpty()) {
            log(Level.INFO, line);
        } else {
            log(Level.WARNING, line + "; " + String.join("; ", problems));
        }
    }

    void discoveryFailed(Address source, Exception e) {
        log.write(Level.DEBUG, "klatch: cannot list the members at " + source, e);
    }

    synchronized void callFailed(String cause) {
        lastFailure = System.nanoTime();
        if (!failing) {
            failing = true;
            log(Level.WARNING, "klatch: calls are failing: " + cause);
        }
    }

    void callSucceeded() {
        if (failing) {
            logRecovery();
        }
    }

    private synchronized void logRecovery() {
        if (failing && System.nanoTime() - lastFailure >= RECOVERY_NANOS) {
            failing = false;
            log(Level.INFO, "klatch: calls succeed again");
        }
    }

    private void log(Level level, String message) {
        log.write(level, message, null);
    }
}
