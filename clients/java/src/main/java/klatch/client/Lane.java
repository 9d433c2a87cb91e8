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
 * Sends one kind of request to one address: probes, ordinary attempts, or attempts that wait for a lock or a turn. Each
 * kind has its own limit on requests in flight, so that one cannot crowd out another. A timeout throws
 * InterruptedIOException. It is thread-safe.
 */
final class Lane {
    private final ConnectionPool pool;
    private final Purpose purpose;
    /**
     * Whether a response means that its node is faulty. The connection is then closed, because behind a load balancer,
     * only a new connection can reach another node.
     */
    private final Predicate<Reply> isFailure;

    private final Background background;
    private final Semaphore permits = new Semaphore(Address.MAX_CONNECTIONS, true);
    /**
     * Lets {@linkplain #isUrgent urgent} calls overtake the others. A call that is not urgent must hold the turnstile
     * while it waits for a permit, so at most one such call is ahead of an urgent one.
     */
    private final Semaphore turnstile = new Semaphore(1, true);

    private final Set<Connection> busy = ConcurrentHashMap.newKeySet();

    Lane(ConnectionPool pool, Purpose purpose, Predicate<Reply> isFailure, Background background) {
        this.pool = pool;
        this.purpose = purpose;
        this.isFailure = isFailure;
        this.background = background;
    }

    /**
     * Waits for a connection, and then sends the request and reads the response. Each of the two steps may take
     * stepNanos, but neither goes past the deadline. If the steps shared one limit, a long wait would leave no time for
     * the response, and that timeout would close a healthy connection.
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

    /**
     * Sends a request that lets the node wait up to waitNanos for a lock. It returns null at once if the lane is full.
     */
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

    /**
     * Reports whether a call goes ahead of a backlog: a logout, or a call of a web request that has already read its
     * session. The longer the time between a read and its save, the more likely another request interferes.
     */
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

    /**
     * Waits for a permit. It ignores an interrupt from before the wait: a servlet may leave its thread's interrupt flag
     * set, and its session must still be saved.
     */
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
            // The node may have restarted. Its idle connections are then dead too, and each would fail an attempt.
            pool.closeIdle();
            throw e;
        } finally {
            timeout.cancel(false);
            if (!busy.remove(connection) || System.nanoTime() - deadline >= 0) {
                // The deadline has passed, or the lane was aborted, so another thread may be about to close this
                // connection. Close it now, so that the next request does not get it and fail.
                connection.close();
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
