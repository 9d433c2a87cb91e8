package klatch.tomcat;

import java.io.FileInputStream;
import java.io.IOException;
import java.net.ConnectException;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Predicate;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** Sends calls to a cluster, with failover and retries. It is thread-safe. */
final class Client {
    private static final int ATTEMPT_MILLIS = 3000;
    private static final long PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    private static final long AVOID_NANOS = TimeUnit.SECONDS.toNanos(5);
    /** How long a partial outage of the store is assumed to last. */
    private static final long PARTIAL_NANOS = TimeUnit.MINUTES.toNanos(1);

    private final List<Node> nodes;
    private final String token;
    private final SSLSocketFactory tls;
    private final long timeoutMillis;
    private volatile long partialUntil = System.nanoTime();

    Client(List<String> urls, String token, String ca, int timeoutSeconds)
            throws IOException, GeneralSecurityException {
        if (urls.isEmpty() || timeoutSeconds < 1) {
            throw new IllegalArgumentException("nodes needs a URL, and timeout at least 1 second");
        }
        if (token != null && !token.matches("\\p{Graph}+")) {
            throw new IllegalArgumentException("token must be printable ASCII without spaces");
        }
        this.nodes = urls.stream().map(Node::new).toList();
        this.token = token;
        this.tls = urls.stream().anyMatch(url -> url.startsWith("https:"))
                ? trusting(ca).getSocketFactory()
                : null;
        this.timeoutMillis = TimeUnit.SECONDS.toMillis(timeoutSeconds);
    }

    private static SSLContext trusting(String ca) throws IOException, GeneralSecurityException {
        if (ca == null) {
            return SSLContext.getDefault();
        }
        var roots = KeyStore.getInstance(KeyStore.getDefaultType());
        roots.load(null, null);
        try (var in = new FileInputStream(ca)) {
            for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
                roots.setCertificateEntry("root" + roots.size(), certificate);
            }
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(roots);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    /** Returns false if the secret maps to a store server that is down. It makes a call only in such an outage. */
    boolean canStore(String secret) {
        if (System.nanoTime() - partialUntil >= 0) {
            return true;
        }
        try {
            return !send(new Call("GET /v1/session?passive", secret)).isPartialOutage();
        } catch (KlatchException e) { // the save reports it
            partialUntil = System.nanoTime();
            return true;
        }
    }

    /** Returns the first definite reply, which may be an error. It throws KlatchException if none comes in time. */
    Reply send(Call call) {
        call.header("Authorization", token == null ? null : "Bearer " + token);
        call.header("Content-Length", call.body.length);
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMillis);
        long lastDeadline = deadline + TimeUnit.MILLISECONDS.toNanos(call.waitMillis);
        int refusals = 0;
        int partialFailures = 0;
        while (true) {
            for (Node node : inOrder(call.affinity)) {
                long began = System.nanoTime();
                long left = Math.max(TimeUnit.NANOSECONDS.toMillis(lastDeadline - began), 1);
                if (node.suspect) {
                    node.failed = began; // one call probes for all
                }
                String failure;
                try {
                    Reply reply = node.send(call, (int) Math.min(left, ATTEMPT_MILLIS + call.waitMillis));
                    if (reply.isPartialOutage()) {
                        node.suspect = false;
                        partialFailures++;
                        if (partialFailures == 1 && nodes.size() > 1) {
                            continue; // another node may reach that server
                        }
                        partialUntil = System.nanoTime() + PARTIAL_NANOS;
                        return reply;
                    }
                    if (!reply.isRetryable()) {
                        node.suspect = false;
                        return reply;
                    }
                    failure = reply.describe();
                    refusals = 0;
                } catch (IOException e) {
                    failure = e.getMessage();
                    boolean refused =
                            e instanceof ConnectException && !(e.getCause() instanceof SocketTimeoutException);
                    refusals = refused ? refusals + 1 : 0;
                }
                node.failed = System.nanoTime();
                node.suspect = true;
                deadline += Math.min(node.failed - began, lastDeadline - deadline); // it may have waited for a lock
                if (node.failed - deadline >= 0
                        || refusals == 2 * nodes.size()
                        || Thread.currentThread().isInterrupted()) {
                    throw new KlatchException(503, "No klatch node is available. " + node.url + ": " + failure, null);
                }
            }
            LockSupport.parkNanos(PAUSE_NANOS);
        }
    }

    /** Returns all nodes, those that failed recently last. */
    private List<Node> inOrder(int affinity) {
        var order = new ArrayList<Node>();
        int healthy = 0;
        for (int i = 0; i < nodes.size(); i++) {
            Node node = nodes.get((affinity + i) % nodes.size());
            order.add(node.suspect && System.nanoTime() - node.failed < AVOID_NANOS ? i : healthy++, node);
        }
        return order;
    }

    /** Closes the unused connections that match. */
    void closeIf(Predicate<Connection> condition) {
        for (Node node : nodes) {
            for (Connection connection : node.idle) {
                if (condition.test(connection) && node.idle.remove(connection)) {
                    connection.close();
                }
            }
        }
    }

    private final class Node {
        final URI url;
        final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
        volatile long failed;
        /** Whether the last attempt has failed. */
        volatile boolean suspect;

        Node(String text) {
            if (!text.matches("https?://[^/@?#]+/?") || URI.create(text).getHost() == null) {
                throw new IllegalArgumentException("nodes: \"" + text + "\" is not a URL like http://127.0.0.1:7070");
            }
            url = URI.create(text);
        }

        Reply send(Call call, int millis) throws IOException {
            Connection reused = idle.poll();
            if (reused != null && reused.isReusable()) {
                try {
                    return send(reused, call, millis);
                } catch (SocketTimeoutException e) {
                    throw e;
                } catch (IOException e) {
                    // a healthy node may close an idle connection, so try a new one
                }
            } else if (reused != null) {
                reused.close();
            }
            return send(new Connection(url, tls, Math.min(millis, ATTEMPT_MILLIS)), call, millis);
        }

        private Reply send(Connection connection, Call call, int millis) throws IOException {
            Reply reply = connection.send(call.head + "Host: " + url.getAuthority() + "\r\n\r\n", call.body, millis);
            idle.push(connection);
            return reply;
        }
    }
}
