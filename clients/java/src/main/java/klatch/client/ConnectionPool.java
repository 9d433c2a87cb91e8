package klatch.client;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.Deque;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.DefaultConnectionReuseStrategy;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.message.MessageSupport;
import org.apache.hc.core5.http.protocol.HttpCoreContext;
import org.apache.hc.core5.io.Closer;

/**
 * A bounded number of connections to one address. It is thread-safe.
 *
 * <p>HttpCore speaks the protocol, but this class owns the sockets: only closing one ends a write to a frozen node, so
 * a socket's own timeouts cannot enforce a deadline.
 */
final class ConnectionPool {
    private static final Http1Config LIMITS =
            Http1Config.custom().setMaxLineLength(16_384).setMaxHeaderCount(100).build();

    private final Endpoint endpoint;
    private final InetSocketAddress address;
    private final Background background;
    private final Semaphore permits;
    private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
    private final Set<Connection> busy = ConcurrentHashMap.newKeySet();
    private volatile boolean retired;

    ConnectionPool(Endpoint endpoint, InetSocketAddress address, Background background, int size) {
        this.endpoint = endpoint;
        this.address = address;
        this.background = background;
        this.permits = new Semaphore(size, true);
    }

    /**
     * Waits for a connection, and sends the request. Each step has stepNanos, within the deadline: a request that
     * began with little time left would only waste its connection. A timeout is an InterruptedIOException.
     */
    Reply send(ClassicHttpRequest request, long stepNanos, long deadline) throws IOException {
        Reply reply = trySend(request, stepDeadline(stepNanos, deadline));
        if (reply != null) {
            return reply;
        }
        try {
            if (!permits.tryAcquire(stepDeadline(stepNanos, deadline) - System.nanoTime(), TimeUnit.NANOSECONDS)) {
                throw new SocketTimeoutException("all connections are in use");
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new InterruptedIOException("interrupted");
        }
        return sendWithPermit(request, stepDeadline(stepNanos, deadline));
    }

    private static long stepDeadline(long stepNanos, long deadline) {
        long now = System.nanoTime();
        return now + Math.min(stepNanos, deadline - now);
    }

    /** Sends a request that may take until the deadline, or returns null if all connections are in use. */
    Reply trySend(ClassicHttpRequest request, long deadline) throws IOException {
        return !permits.hasQueuedThreads() && permits.tryAcquire() ? sendWithPermit(request, deadline) : null;
    }

    private Reply sendWithPermit(ClassicHttpRequest request, long deadline) throws IOException {
        Connection reused = idle.poll();
        Connection connection = reused == null ? new Connection() : reused;
        busy.add(connection);
        Future<?> timeout = background.at(deadline, () -> abort(connection));
        boolean complete = false;
        try {
            Reply reply = connection.exchange(request);
            complete = true;
            return reply;
        } catch (IOException e) {
            throw busy.contains(connection) ? e : new SocketTimeoutException("timed out");
        } catch (HttpException e) {
            throw new IOException("malformed response: " + e.getMessage(), e);
        } finally {
            timeout.cancel(false);
            release(connection, complete && System.nanoTime() - deadline < 0);
        }
    }

    private void release(Connection connection, boolean reusable) {
        if (busy.remove(connection) && reusable && !connection.socket.isClosed()) {
            connection.lastUsed = System.nanoTime();
            idle.push(connection);
        } else {
            connection.close();
        }
        permits.release();
        if (retired) {
            closeIdle(0);
        }
    }

    /** Closes the connections that have been unused for at least the given time. */
    void closeIdle(long nanos) {
        for (Connection connection : idle) {
            if (System.nanoTime() - connection.lastUsed >= nanos && idle.remove(connection)) {
                connection.close();
            }
        }
    }

    /** Closes each connection as soon as it is unused. */
    void retire() {
        retired = true;
        closeIdle(0);
    }

    /** Makes the requests in flight time out now. */
    void abort() {
        busy.forEach(this::abort);
    }

    private void abort(Connection connection) {
        if (busy.remove(connection)) {
            connection.close();
        }
    }

    private final class Connection {
        final Socket socket = new Socket(Proxy.NO_PROXY);
        final DefaultBHttpClientConnection http = new DefaultBHttpClientConnection(LIMITS);
        volatile long lastUsed;

        Reply exchange(ClassicHttpRequest request) throws IOException, HttpException {
            if (!socket.isConnected()) {
                socket.setTcpNoDelay(true);
                socket.connect(address);
                http.bind(endpoint.tls == null ? socket : handshake());
            }
            boolean sent = write(request);
            ClassicHttpResponse response = http.receiveResponseHeader();
            if (response == null) {
                throw new IOException("the connection was closed");
            }
            if (MessageSupport.canResponseHaveBody(request.getMethod(), response)) {
                http.receiveResponseEntity(response);
            }
            Reply reply = new Reply(response);
            boolean keepAlive =
                    DefaultConnectionReuseStrategy.INSTANCE.keepAlive(request, response, HttpCoreContext.create());
            if (!sent || !keepAlive || reply.blamesNode()) {
                close();
            }
            return reply;
        }

        /** Reports whether all was sent. If not, there may still be a response, such as 413. */
        private boolean write(ClassicHttpRequest request) throws HttpException {
            try {
                http.sendRequestHeader(request);
                if (request.getEntity() != null) {
                    http.sendRequestEntity(request);
                }
                http.flush();
                return true;
            } catch (IOException e) {
                return false;
            }
        }

        private Socket handshake() throws IOException {
            var secure = (SSLSocket) endpoint.tls.createSocket(socket, endpoint.serverName, address.getPort(), true);
            SSLParameters parameters = secure.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(parameters);
            secure.startHandshake();
            return secure;
        }

        /** Closes the socket beneath TLS, which cannot block. */
        void close() {
            Closer.closeQuietly(socket);
        }
    }
}
