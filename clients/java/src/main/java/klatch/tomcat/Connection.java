package klatch.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.BufferedOutputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;

/**
 * A persistent HTTP/1.1 connection, used by one thread at a time.
 *
 * <p>The JDK's clients do not suit a call on every request. {@code HttpClient} hands each one from thread to thread,
 * and {@code HttpURLConnection} keeps only five connections open unless the whole JVM is reconfigured.
 */
final class Connection implements AutoCloseable {
    private static final int CONNECT_MILLIS = 1000;
    private static final long MAX_IDLE_NANOS = TimeUnit.SECONDS.toNanos(30);
    private static final int BUFFER_BYTES = 8192;
    private static final int MAX_BODY_BYTES = 64 << 20;
    private static final Pattern STATUS_LINE = Pattern.compile("HTTP/1\\.[01] \\d{3}.*");

    private final Socket socket = new Socket(Proxy.NO_PROXY);
    private final byte[] buffer = new byte[BUFFER_BYTES];
    private final InputStream in;
    private final OutputStream out;
    private int position;
    private int limit;
    private volatile long lastUse;

    /** Connects to a node, or throws ConnectException. */
    Connection(URI node, SSLSocketFactory tls, int handshakeMillis) throws ConnectException {
        try {
            int port = node.getPort() < 0 ? node.toURL().getDefaultPort() : node.getPort();
            socket.connect(new InetSocketAddress(node.getHost(), port), CONNECT_MILLIS);
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(handshakeMillis);
            Socket stream = node.getScheme().equals("https") ? handshake(tls, node.getHost()) : socket;
            in = stream.getInputStream();
            out = new BufferedOutputStream(stream.getOutputStream(), BUFFER_BYTES);
        } catch (IOException e) {
            close();
            throw (ConnectException) new ConnectException(e.toString()).initCause(e);
        }
    }

    private Socket handshake(SSLSocketFactory tls, String host) throws IOException {
        var secure = (SSLSocket) tls.createSocket(socket, host, socket.getPort(), true);
        var parameters = secure.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        secure.setSSLParameters(parameters);
        secure.startHandshake();
        return secure;
    }

    /** Sends a request and reads the response. It closes the connection if that fails. */
    Reply send(String head, byte[] body, int timeoutMillis) throws IOException {
        var written = new CompletableFuture<Void>();
        if (body.length > BUFFER_BYTES) { // a write has no timeout, and blocks if the node is frozen
            written.orTimeout(timeoutMillis, TimeUnit.MILLISECONDS).exceptionally(timeout -> {
                close();
                return null;
            });
        }
        try {
            socket.setSoTimeout(timeoutMillis);
            out.write(head.getBytes(ISO_8859_1));
            out.write(body);
            out.flush();
            written.complete(null);
            return readReply();
        } catch (IOException | RuntimeException e) {
            close();
            if (written.isCompletedExceptionally()) {
                throw new SocketTimeoutException("Write timed out");
            }
            throw e instanceof IOException io ? io : new IOException("Malformed response", e);
        } finally {
            lastUse = System.nanoTime();
        }
    }

    private Reply readReply() throws IOException {
        String statusLine = readLine();
        if (!STATUS_LINE.matcher(statusLine).matches()) {
            throw new IOException("The response is not HTTP");
        }
        int status = Integer.parseInt(statusLine.substring(9, 12));
        var headers = new HashMap<String, String>();
        for (String line = readLine(); !line.isEmpty(); line = readLine()) {
            int colon = line.indexOf(':');
            headers.put(
                    line.substring(0, colon).toLowerCase(Locale.ROOT),
                    line.substring(colon + 1).strip());
        }
        byte[] body = status == 204 || status == 304 ? new byte[0] : readBody(headers);
        if ("close".equalsIgnoreCase(headers.get("connection"))) {
            close();
        }
        return Reply.parse(status, headers, body);
    }

    private byte[] readBody(Map<String, String> headers) throws IOException {
        if (headers.containsKey("content-length")) {
            return read(Integer.parseInt(headers.get("content-length")), MAX_BODY_BYTES);
        }
        if (!headers.containsKey("transfer-encoding")) { // such as the response of a TLS port to plain text
            throw new IOException("Unexpected response: " + readLine());
        }
        var body = new ByteArrayOutputStream();
        int length;
        do {
            length = Integer.parseInt(readLine(), 16);
            body.writeBytes(read(length, MAX_BODY_BYTES - body.size()));
            readLine();
        } while (length > 0);
        return body.toByteArray();
    }

    private byte[] read(int length, int maxLength) throws IOException {
        if (length > maxLength) {
            throw new IOException("The response is too large");
        }
        byte[] bytes = new byte[length];
        int buffered = Math.min(length, limit - position);
        System.arraycopy(buffer, position, bytes, 0, buffered);
        position += buffered;
        if (buffered + in.readNBytes(bytes, buffered, length - buffered) < length) {
            throw new EOFException("The response is incomplete");
        }
        return bytes;
    }

    private String readLine() throws IOException {
        var line = new StringBuilder(64);
        while (line.length() < BUFFER_BYTES) {
            if (position == limit) {
                position = 0;
                limit = in.read(buffer);
            }
            if (limit < 0) {
                throw new EOFException("The node closed the connection");
            }
            char c = (char) buffer[position++];
            if (c == '\n') {
                return line.toString().strip();
            }
            line.append(c);
        }
        throw new IOException("A response header is too long");
    }

    boolean isReusable() {
        return !socket.isClosed() && System.nanoTime() - lastUse < MAX_IDLE_NANOS;
    }

    @Override
    public void close() {
        try {
            socket.close();
        } catch (IOException e) {
            // The descriptor is released regardless.
        }
    }
}
