package klatch.client;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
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
 * An HTTP/1.1 connection. One thread at a time uses it, but any thread may close it.
 *
 * <p>HttpCore speaks the protocol, but this class owns the socket. A socket's timeout covers only reads, so a write to
 * a frozen node would block forever. Deadlines are therefore enforced by closing the socket from another thread.
 */
final class Connection {
    private static final Http1Config LIMITS =
            Http1Config.custom().setMaxLineLength(16_384).setMaxHeaderCount(100).build();

    private final Socket socket = new Socket(Proxy.NO_PROXY);
    private final DefaultBHttpClientConnection http = new DefaultBHttpClientConnection(LIMITS);
    private volatile boolean timedOut;

    /** The name of the node that last responded, or null if that is unknown. */
    String node;
    /** The System.nanoTime() at which the connection expires if it stays idle. */
    long expiry;

    /** Connects, and completes the TLS handshake. */
    void open(Endpoint endpoint, InetSocketAddress address) throws IOException {
        try {
            socket.setTcpNoDelay(true);
            socket.connect(address);
            http.bind(endpoint.tls == null ? socket : handshake(endpoint));
        } catch (IOException e) {
            throw explain(e);
        }
    }

    /**
     * Runs the TLS handshake. The socket factory remembers the last TLS session for each name and port, and resumes it,
     * which costs the node less than a full handshake.
     */
    private Socket handshake(Endpoint endpoint) throws IOException {
        var secure = (SSLSocket) endpoint.tls.createSocket(socket, endpoint.serverName, endpoint.port, true);
        SSLParameters parameters = secure.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        secure.setSSLParameters(parameters);
        secure.startHandshake();
        return secure;
    }

    /** Sends a request and reads the response. It closes the connection unless that can carry another request. */
    Reply exchange(ClassicHttpRequest request) throws IOException {
        boolean reusable = false;
        try {
            boolean sent = write(request);
            ClassicHttpResponse response = http.receiveResponseHeader();
            if (response == null) {
                throw new IOException("the connection was closed");
            }
            if (MessageSupport.canResponseHaveBody(request.getMethod(), response)) {
                http.receiveResponseEntity(response);
            }
            Reply reply = new Reply(response);
            if (reply.node() != null) {
                node = reply.node();
            }
            reusable = sent
                    && DefaultConnectionReuseStrategy.INSTANCE.keepAlive(request, response, HttpCoreContext.create());
            return reply;
        } catch (IOException e) {
            throw explain(e);
        } catch (HttpException e) {
            throw new IOException("malformed response: " + e.getMessage(), e);
        } finally {
            if (!reusable) {
                close();
            }
        }
    }

    /**
     * Sends the request, and reports whether all of it was sent. If not, the node may still have responded, as it does
     * with 413 before it has read a large body.
     */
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

    private IOException explain(IOException e) {
        return timedOut ? new SocketTimeoutException("timed out") : e;
    }

    boolean mayLeadToSameNode(Connection other) {
        return node == null || other.node == null || node.equals(other.node);
    }

    boolean hasExpired() {
        return System.nanoTime() - expiry >= 0;
    }

    boolean isClosed() {
        return socket.isClosed();
    }

    /** Closes the connection, and makes the operation in flight throw SocketTimeoutException. */
    void timeOut() {
        timedOut = true;
        close();
    }

    /** Closes the TCP socket directly. Closing the TLS socket would send a message, which can block. */
    void close() {
        Closer.closeQuietly(socket);
    }
}
