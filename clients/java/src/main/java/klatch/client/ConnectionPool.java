package klatch.client;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Predicate;

/**
 * The idle connections to one address, and the dials that open new ones. A TLS handshake costs a node far more than a
 * call, so the pool limits its dials, or retries would keep an overloaded node overloaded. docs/contributing/clients.md
 * has the rules and their reasons, under "Connections". It is thread-safe.
 */
final class ConnectionPool {
    private static final int MAX_DIALS = 2;
    private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(30);
    /** A dial that takes this much longer than the fastest one shows that the node is short of CPU time. */
    private static final long SLOW_DIAL_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    /** For how long a slow dial still counts against {@link #MAX_DIALS}, so that the node gets fewer handshakes. */
    private static final long PAUSE_NANOS = TimeUnit.SECONDS.toNanos(10);
    /**
     * Recent slow dials hold back new dials only while at least this many ordinary attempts are in flight. So even a
     * slow node gets a few connections.
     */
    private static final int MIN_IN_FLIGHT = 4;

    /** What an attempt needs a connection for. Attempts that wait for one are served in this order. */
    enum Purpose {
        PROBE,
        ORDINARY,
        LOCK_WAIT
    }

    /** An attempt that needs a connection. */
    private static final class Waiter {
        static final Comparator<Waiter> ORDER =
                Comparator.<Waiter, Purpose>comparing(waiter -> waiter.purpose).thenComparing(waiter -> !waiter.urgent);

        final Purpose purpose;
        final boolean urgent;
        final CountDownLatch done = new CountDownLatch(1);
        boolean dialing;
        Connection connection;
        IOException failure;

        Waiter(Purpose purpose, boolean urgent) {
            this.purpose = purpose;
            this.urgent = urgent;
        }
    }

    private final Endpoint endpoint;
    private final InetSocketAddress address;
    private final Background background;
    private final Timing timing;

    private final List<Waiter> waiters = new ArrayList<>();
    /** The idle connections, with the most recently used one first. */
    private final Deque<Connection> idle = new ArrayDeque<>();
    /**
     * Idle connections to a node that has failed a request. They get no requests until that node responds again.
     * Closing them instead would cost a node that was only slow many new handshakes.
     */
    private final Deque<Connection> setAside = new ArrayDeque<>();
    /** The connection of the last probe, if any. It is kept for the next probe, which thus never waits behind calls. */
    private final Deque<Connection> forProbes = new ArrayDeque<>();

    private final Set<Connection> dials = new HashSet<>();
    /**
     * The last dial that got the long timeout, {@link Timing#longDial}, which gives a slow node time to finish a
     * handshake. While this dial runs, a second one gets the short timeout, {@link Timing#attempt}. Otherwise two stuck
     * dials would block all new ones for the whole long timeout.
     */
    private Connection longDial;

    private long fastestDial = Long.MAX_VALUE;
    /** For each recent slow dial, the System.nanoTime() until which it still counts against {@link #MAX_DIALS}. */
    private final List<Long> pauses = new ArrayList<>();
    /**
     * The connections that ordinary attempts are using. {@link #release} removes a connection after a successful
     * attempt. A failed attempt only closes its connection, and {@link #mayDial} removes it later.
     */
    private final Set<Connection> inFlight = new HashSet<>();

    private boolean retired;

    ConnectionPool(Endpoint endpoint, InetSocketAddress address, Background background, Timing timing) {
        this.endpoint = endpoint;
        this.address = address;
        this.background = background;
        this.timing = timing;
    }

    /** Returns an open connection. It throws SocketTimeoutException at the deadline, or the error of its dial. */
    Connection take(Purpose purpose, boolean urgent, long deadline) throws IOException {
        var waiter = new Waiter(purpose, urgent);
        synchronized (this) {
            if (purpose == Purpose.PROBE && !forProbes.isEmpty()) {
                return forProbes.pop();
            }
            waiters.add(waiter);
            // The sort is stable, so waiters of the same rank are served in the order of their arrival.
            waiters.sort(Waiter.ORDER);
            serveWaiters();
        }
        await(waiter, deadline);
        synchronized (this) {
            waiters.remove(waiter);
            if (waiter.connection != null) {
                return waiter.connection;
            }
            throw waiter.failure != null ? waiter.failure : new SocketTimeoutException("timed out while connecting");
        }
    }

    /**
     * Waits until the waiter has a connection or an error. It ignores an interrupt from before the wait: a servlet may
     * leave its thread's interrupt flag set, and its session must still be saved.
     */
    private static void await(Waiter waiter, long deadline) {
        boolean interrupted = Thread.interrupted();
        try {
            waiter.done.await(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException e) {
            interrupted = true;
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /**
     * Takes back a connection after a good response. Its node evidently works, so the connections to that node that
     * were set aside return to use.
     */
    synchronized void release(Connection connection, Purpose purpose) {
        inFlight.remove(connection);
        if (connection.node != null) {
            move(setAside, other -> connection.node.equals(other.node), idle::add);
        }
        if (!connection.isClosed()) {
            connection.expiry = System.nanoTime() + IDLE_NANOS;
            (purpose == Purpose.PROBE ? forProbes : idle).push(connection);
        }
        serveWaiters();
    }

    /**
     * Closes a connection whose node is slow, hung or faulty, and sets aside the idle ones that may lead to the same
     * node. Idle connections that are known to lead to other nodes, as behind a load balancer, stay in use.
     */
    synchronized void giveUp(Connection connection) {
        connection.close();
        move(idle, connection::mayLeadToSameNode, setAside::add);
        serveWaiters();
    }

    /** Hands out the idle connections, and dials for the waiters that get none. */
    private void serveWaiters() {
        while (!waiters.isEmpty() && !idle.isEmpty()) {
            Connection connection = idle.pop();
            if (connection.hasExpired()) {
                connection.close();
                continue;
            }
            Waiter first = waiters.remove(0);
            if (first.purpose == Purpose.ORDINARY) {
                inFlight.add(connection);
            }
            first.connection = connection;
            first.done.countDown();
        }
        for (Waiter waiter : waiters) {
            if (!waiter.dialing && mayDial(waiter.purpose)) {
                startDial(waiter);
            }
        }
        if (retired) {
            closeIdle();
        }
    }

    private boolean mayDial(Purpose purpose) {
        pauses.removeIf(end -> System.nanoTime() - end >= 0);
        inFlight.removeIf(Connection::isClosed);
        boolean paused = purpose != Purpose.PROBE && inFlight.size() >= MIN_IN_FLIGHT;
        return dials.size() + (paused ? pauses.size() : 0) < MAX_DIALS;
    }

    private void startDial(Waiter starter) {
        var connection = new Connection();
        if (!dials.contains(longDial)) {
            longDial = connection;
        }
        dials.add(connection);
        starter.dialing = true;
        long deadline = System.nanoTime() + (connection == longDial ? timing.longDial : timing.attempt);
        background.run(connection, () -> dial(connection, starter, deadline));
    }

    private void dial(Connection connection, Waiter starter, long deadline) {
        long began = System.nanoTime();
        Future<?> timeout = background.at(deadline, connection::timeOut);
        try {
            connection.open(endpoint, address);
        } catch (SocketTimeoutException e) {
            // Nothing to do: the attempt that started this dial times out by itself, and the other connections may be
            // fine.
        } catch (IOException | RuntimeException e) {
            // TLS throws a RuntimeException for some mistakes, such as an empty trust store.
            connection.close();
            closeIdle();
            fail(starter, new IOException(e.getMessage(), e));
        } finally {
            timeout.cancel(false);
            endDial(connection, starter, System.nanoTime() - began);
        }
    }

    private synchronized void endDial(Connection connection, Waiter starter, long took) {
        dials.remove(connection);
        starter.dialing = false;
        if (!connection.isClosed()) {
            // Servers and proxies soon close a connection that has never carried a request, so this one expires early.
            connection.expiry = System.nanoTime() + timing.attempt;
            idle.push(connection);
            fastestDial = Math.min(fastestDial, took);
            if (took > fastestDial + SLOW_DIAL_NANOS) {
                pauses.add(System.nanoTime() + PAUSE_NANOS);
            }
        }
        serveWaiters();
    }

    private synchronized void fail(Waiter waiter, IOException failure) {
        if (waiters.remove(waiter)) {
            waiter.failure = failure;
            waiter.done.countDown();
        }
    }

    void closeExpired() {
        closeIdleIf(Connection::hasExpired);
    }

    void closeIdle() {
        closeIdleIf(connection -> true);
    }

    private synchronized void closeIdleIf(Predicate<Connection> condition) {
        for (Deque<Connection> connections : List.of(idle, setAside, forProbes)) {
            move(connections, condition, Connection::close);
        }
    }

    private static void move(Deque<Connection> from, Predicate<Connection> condition, Consumer<Connection> to) {
        for (var remaining = from.iterator(); remaining.hasNext(); ) {
            Connection connection = remaining.next();
            if (condition.test(connection)) {
                remaining.remove();
                to.accept(connection);
            }
        }
    }

    /**
     * Winds down the pool once the client has dropped its address. Idle connections are closed now, and the others when
     * their attempts end.
     */
    synchronized void retire() {
        retired = true;
        closeIdle();
    }

    /** Makes the waiters and the dials time out now. */
    synchronized void abort() {
        waiters.forEach(waiter -> waiter.done.countDown());
        waiters.clear();
        dials.forEach(Connection::timeOut);
    }
}
