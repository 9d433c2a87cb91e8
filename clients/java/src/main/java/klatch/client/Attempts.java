package klatch.client;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The attempts of one call: which address gets the next one, and when to give up. */
final class Attempts {
    private static final long MIN_BACKOFF_NANOS = TimeUnit.MILLISECONDS.toNanos(50);
    private static final long MAX_BACKOFF_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long OPTIONAL_NANOS = TimeUnit.SECONDS.toNanos(5);
    private static final String NO_NODE = "No klatch node is available";
    private static final String CHECK_PATH = "/v1/application-caches/check";

    final long began = System.nanoTime();

    private final Client client;
    private final Call call;
    private final Set<Address> tried = new HashSet<>();
    private long deadline;
    private long lockWaitLeft;
    private long backoff = MIN_BACKOFF_NANOS;
    private boolean failed;
    private boolean foundLocked;
    private String lastFailure = "No name in nodes has been resolved";

    Attempts(Client client, Call call) {
        this.client = client;
        this.call = call;
        deadline = began + (call.isOptional() ? Math.min(client.timeoutNanos, OPTIONAL_NANOS) : client.timeoutNanos);
        lockWaitLeft = call.waitsForLock() ? client.timing.lockWait : 0;
    }

    /** Returns the first reply that a retry would not change, or throws KlatchException. */
    Reply run() {
        do {
            List<Address> untried = client.addresses.usable();
            untried.removeAll(tried);
            Address address = Address.best(untried, call.affinity());
            if (address == null && call.isOptional() && !tried.isEmpty()) {
                break;
            }
            if (address == null) {
                tried.clear();
                backOff();
                continue;
            }
            if (address.isUnreachable() && !call.isLogout() && client.outage.isTotal()) {
                lastFailure = address + ": " + address.cause;
                break;
            }
            Reply reply = attempt(address);
            if (reply != null) {
                return reply.isPartialOutage() ? tryAnotherNode(address, reply) : reply;
            }
        } while (mayRetry());
        throw KlatchException.outage(NO_NODE, NO_NODE + ". " + lastFailure);
    }

    /**
     * Makes a single attempt, and returns null if that gets no reply.
     *
     * @param waitNanos how long the node may hold the call. Unless it is 0, the call goes into the lane of lock waits,
     *     and is skipped if that lane is full.
     */
    Reply runOnce(long waitNanos) {
        Address address = Address.best(client.addresses.usable(), call.affinity());
        if (address == null || client.isClosed()) {
            return null;
        }
        try {
            if (waitNanos == 0) {
                return send(address);
            }
            var request = call.request(address.endpoint, client.authorization, 0);
            return address.waiting.trySend(request, client.timing.attempt, waitNanos);
        } catch (IOException e) {
            blame(address, e.getMessage());
            return null;
        }
    }

    boolean hasTimedOut() {
        return System.nanoTime() - deadline >= 0;
    }

    private boolean mayRetry() {
        if (hasTimedOut() || isCancelled() || client.outage.isTotal()) {
            return false;
        }
        return !call.isWrite() || call.isLogout() || !client.outage.affectsWrites();
    }

    private boolean isCancelled() {
        return client.isClosed() || Thread.currentThread().isInterrupted();
    }

    /**
     * Tries one other node after the error "store-partial", which means that the first node cannot reach one of the
     * database's servers. Another node may still reach that server.
     */
    private Reply tryAnotherNode(Address first, Reply refusal) {
        List<Address> others = client.addresses.usable();
        others.removeIf(first::isSameNode);
        if (others.isEmpty() || refusal.isClusterWide() || !mayRetry()) {
            return refusal;
        }
        Reply reply = attempt(Address.best(others, call.affinity()));
        return reply == null ? refusal : reply;
    }

    /** Returns the address's reply, or null if the call should be retried. */
    private Reply attempt(Address address) {
        tried.add(address);
        if (failed) {
            client.retries.increment();
        }
        failed = true;
        try {
            Reply reply = send(address);
            if (reply.status() == 423 && lockWaitLeft > 0) {
                reply = waitForLock(address, reply);
            }
            if (reply.status() == 423 && lockWaitLeft > 0) {
                lastFailure = reply.describe();
                failed = false;
                tried.clear();
                return null;
            }
            if (address.isBlamedBy(reply)) {
                if (reply.isDenied()) {
                    address.verified = false;
                }
                blame(address, reply.describe());
            } else if (reply.isBusy()) {
                lastFailure = address + ": " + reply.describe();
                if (reply.status() == 429 && call.path.equals(CHECK_PATH)) {
                    // A check serves all requests that wait for it, so waiting for the tenant's rate limit costs less
                    // than giving up.
                    tried.remove(address);
                }
                backOff();
            } else {
                return reply;
            }
        } catch (InterruptedIOException e) {
            blame(address, e.getMessage());
        } catch (IOException e) {
            address.verified = false; // something else may be listening there by now
            blame(address, e.getMessage());
        }
        return null;
    }

    private void blame(Address address, String cause) {
        lastFailure = address + ": " + cause;
        address.suspect = true;
    }

    private Reply send(Address address) throws IOException {
        var request = call.request(address.endpoint, client.authorization, 0);
        return address.ordinary.send(request, client.timing.attempt + call.slackNanos(), deadline);
    }

    /**
     * Repeats a request that has got 423, and this time lets the node wait for the lock. The wait does not count
     * against the call's timeout. If too many calls are waiting at this address, it only sleeps briefly, and the caller
     * makes an ordinary attempt again.
     */
    private Reply waitForLock(Address address, Reply locked) throws IOException {
        if (!foundLocked) {
            foundLocked = true;
            deadline += client.timing.lockWait;
        }
        long start = System.nanoTime();
        long wait = Math.min(lockWaitLeft, deadline - start);
        var request = call.request(address.endpoint, client.authorization, wait);
        Reply reply = address.waiting.trySend(request, client.timing.attempt, wait);
        if (reply != null && reply.status() != 423) {
            return reply;
        }
        // The lock is still held. Normally the node has used up the whole wait, and this does not sleep. But if too
        // many calls were waiting, or the node is shutting down, back off before the next attempt.
        sleep(start + wait - System.nanoTime());
        lockWaitLeft = start + wait - System.nanoTime();
        // If no second request was sent, return the 423 of the first. If the call gives up now, that reply's "outcome"
        // tells the caller whether the page may be served although its save has failed.
        return reply == null ? locked : reply;
    }

    private void backOff() {
        if (mayRetry()) {
            sleep(deadline - System.nanoTime());
        }
    }

    /** Sleeps for the next backoff, with jitter. */
    private void sleep(long maxNanos) {
        long nanos = backoff - ThreadLocalRandom.current().nextLong(backoff / 2);
        backoff = Math.min(2 * backoff, MAX_BACKOFF_NANOS);
        try {
            TimeUnit.NANOSECONDS.sleep(Math.min(nanos, maxNanos));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
