package klatch.client;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import klatch.client.ConnectionPool.Purpose;
import org.apache.hc.core5.http.ClassicHttpRequest;

/**
 * Sends the requests of one purpose to one address, and limits their number and duration. A timeout is an
 * InterruptedIOException. It is thread-safe.
 */
final class Lane {
    private final ConnectionPool pool;
    private final Purpose purpose;
    /** Whether a response calls for another node, and so for another connection through a load balancer. */
    private final Predicate<Reply> isFailure;

    private final Background background;
    private final Semaphore permits = new Semaphore(Address.MAX_CONNECTIONS, true);
    /** Calls that are not urgent pass it one at a time to wait for a permit, so that urgent ones overtake them. */
    private final Semaphore turnstile = new Semaphore(1, true);

    private final Set<Connection> busy = ConcurrentHashMap.newKeySet();

    Lane(ConnectionPool pool, Purpose purpose, Predicate<Reply> isFailure, Background background) {
        this.pool = pool;
        this.purpose = purpose;
        this.isFailure = isFailure;
        this.background = background;
    }

    /**
     * Waits for a connection, and sends the request. Each step has stepNanos, within the deadline: a request that
     * began with little time left would only waste its connection.
     */
    Reply send(ClassicHttpRequest request, long stepNanos, long deadline) throws IOException {
        long connectDeadline = stepDeadline(stepNanos, deadline);
        if (!tryAcquire()) {
            awaitPermit(isUrgent(request), connectDeadline);
        }
        try {
            Connection connection = pool.take(purpose, isUrgent(request), connectDeadline);
            return exchange(connection, request, stepDeadline(stepNanos, deadline));
        } finally {
            permits.release();
        }
    }

    /** Sends a request that the node may hold for waitNanos, or returns null if the lane is full. */
    Reply trySend(ClassicHttpRequest request, long stepNanos, long waitNanos) throws IOException {
        if (!tryAcquire()) {
            return null;
        }
        try {
            Connection connection = pool.take(purpose, isUrgent(request), System.nanoTime() + stepNanos);
            return exchange(connection, request, System.nanoTime() + waitNanos + stepNanos);
        } finally {
            permits.release();
        }
    }

    /** Reports whether the call continues a web request that has read its session, or is a logout. */
    private static boolean isUrgent(ClassicHttpRequest request) {
        return request.containsHeader("Klatch-Proof") || request.getMethod().equals("DELETE");
    }

    private static long stepDeadline(long stepNanos, long deadline) {
        long now = System.nanoTime();
        return now + Math.min(stepNanos, deadline - now);
    }

    private boolean tryAcquire() {
        return !turnstile.hasQueuedThreads() && !permits.hasQueuedThreads() && permits.tryAcquire();
    }

    private void awaitPermit(boolean urgent, long deadline) throws InterruptedIOException {
        if (urgent) {
            acquire(permits, deadline);
            return;
        }
        acquire(turnstile, deadline);
        try {
            acquire(permits, deadline);
        } finally {
            turnstile.release();
        }
    }

    /** As in {@link ConnectionPool#take}, an earlier interrupt does not end the wait. */
    private static void acquire(Semaphore semaphore, long deadline) throws InterruptedIOException {
        boolean interrupted = Thread.interrupted();
        try {
            if (!semaphore.tryAcquire(deadline - System.nanoTime(), TimeUnit.NANOSECONDS)) {
                throw new SocketTimeoutException("all connections are in use");
            }
        } catch (InterruptedException e) {
            interrupted = true;
            throw new InterruptedIOException("interrupted");
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private Reply exchange(Connection connection, ClassicHttpRequest request, long deadline) throws IOException {
        busy.add(connection);
        Future<?> timeout = background.at(deadline, () -> abort(connection));
        Reply reply;
        try {
            reply = connection.exchange(request);
        } catch (SocketTimeoutException e) {
            pool.giveUp(connection);
            throw e;
        } catch (IOException e) {
            pool.closeIdle(); // if the node has restarted, each of them would fail an attempt
            throw e;
        } finally {
            timeout.cancel(false);
            if (!busy.remove(connection) || System.nanoTime() - deadline >= 0) {
                connection.close(); // an abort may be running, and must not hit the next request
            }
        }
        if (isFailure.test(reply)) {
            pool.giveUp(connection);
        } else {
            pool.release(connection, purpose);
        }
        return reply;
    }

    /** Makes the requests in flight time out now. */
    void abort() {
        busy.forEach(this::abort);
    }

    private void abort(Connection connection) {
        if (busy.remove(connection)) {
            connection.timeOut();
        }
    }
}
