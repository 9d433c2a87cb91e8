package klatch.client;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * Detects that the configured URLs lead to nodes with different stores. A revocation would then end only the sessions
 * in one store, and still succeed. It is thread-safe. Times are in nanoseconds.
 *
 * <p>One change of cluster, from X to Y, is harmless: a restore or a moved DNS name causes that. The nodes are in
 * different clusters only if a probe that began after Y was seen names X again.
 */
final class ClusterCheck {
    /** For how long a probe's result counts. */
    private static final long MEMORY_NANOS = TimeUnit.SECONDS.toNanos(10);

    /** The last probe that has named a cluster. */
    private static final class Sighting {
        final String node;
        final long time;

        /** The first probe since this one that has named another cluster, or null. */
        Sighting successor;

        Sighting(String node, long time) {
            this.node = node;
            this.time = time;
        }
    }

    private final Client.Log log;
    private final LongSupplier clock;
    private final Map<String, Sighting> clusters = new HashMap<>();

    /** When the client started, or last saw a further cluster. Only a probe from after that can settle the doubt. */
    private long doubtSince;

    private volatile String conflict;
    private volatile long conflictTime;

    ClusterCheck(Client.Log log, LongSupplier clock) {
        this.log = log;
        this.clock = clock;
        doubtSince = clock.getAsLong();
    }

    /**
     * Records that a configured address is ready, and names a cluster. Returns true if that raises a doubt, so that all
     * configured addresses must be probed again.
     */
    synchronized boolean named(String cluster, String node, long began) {
        var sighting = new Sighting(node, clock.getAsLong());
        clusters.values().removeIf(old -> sighting.time - old.time >= MEMORY_NANOS);
        Sighting previous = clusters.get(cluster);
        if (previous != null && previous.successor != null) {
            if (began - previous.successor.time <= 0) {
                return false; // the node may have responded before a restore that the other probe has seen
            }
            reportConflict(sighting, previous.successor);
        }
        for (Sighting other : clusters.values()) {
            if (other.successor == null) {
                other.successor = sighting;
            }
        }
        clusters.put(cluster, sighting);
        boolean raisesDoubt = previous == null && clusters.size() > 1;
        if (raisesDoubt) {
            doubtSince = sighting.time;
        }
        return raisesDoubt;
    }

    private void reportConflict(Sighting first, Sighting second) {
        boolean isNew = conflict() == null;
        conflictTime = first.time;
        conflict = first.node + " and " + second.node + " are in different clusters (different-clusters), so users"
                + " would lose their sessions, and survive a logout. List only the nodes of one store";
        if (isNew) {
            log.write(Level.ERROR, "klatch: " + conflict, null);
        }
    }

    /** Returns why all calls must fail, or null if they need not. */
    String conflict() {
        String text = conflict;
        return text != null && clock.getAsLong() - conflictTime < MEMORY_NANOS ? text : null;
    }

    /** Reports whether a configured address has yet to be probed since the last doubt arose. */
    synchronized boolean awaitsProbe(Address address) {
        Long began = address.lastProbeBegan;
        return !address.endpoint.isLearned() && (began == null || began - doubtSince < 0);
    }

    /** Wakes the calls in {@link #awaitCertainty}, after a probe or a lookup. */
    synchronized void progressed() {
        notifyAll();
    }

    /** Waits until the probes have shown whether all configured addresses are in one cluster, or for maxNanos. */
    synchronized void awaitCertainty(Addresses addresses, long maxNanos) {
        long deadline = clock.getAsLong() + maxNanos;
        try {
            while (!isCertain(addresses) && deadline - clock.getAsLong() > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, deadline - clock.getAsLong());
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private boolean isCertain(Addresses addresses) {
        return conflict() != null
                || (addresses.areConfiguredLookedUp()
                        && addresses.all().stream().noneMatch(this::awaitsProbe));
    }
}
