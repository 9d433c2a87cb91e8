package klatch.client;

import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** Sends calls to a cluster, as docs/contributing/clients.md specifies. It is thread-safe. */
public class Client implements ClientHealth, AutoCloseable {
    /** Receives the client's log entries, from any thread. */
    public interface Log {
        /** Writes an entry at the level DEBUG, INFO, WARNING or ERROR. The cause may be null. */
        void write(Level level, String message, Throwable cause);
    }

    /**
     * The error "store-partial" means that one of the database's servers is down. For this long afterwards,
     * {@link #canStore} checks whether a new session would land on that server.
     */
    private static final long PARTIAL_NANOS = TimeUnit.MINUTES.toNanos(1);

    /** A node lets an action wait for its turn for eight seconds, and may need another to ask the turn's owner. */
    private static final long TURN_WAIT_NANOS = TimeUnit.SECONDS.toNanos(9);

    /** Finds the trace that a call continues. The integration starts it, with the application's class loader. */
    public final Tracing tracing;
    /**
     * Creates the hook of a request whose session is read before the caches' filter runs. It is null until the
     * application's caches have used this client.
     */
    public volatile Supplier<CacheHook> cacheHooks;

    final Background background = new Background();
    final Addresses addresses;
    final Outage outage;
    final ClusterCheck clusters;
    final ClientLog log;
    final String authorization;
    final Timing timing;
    final long timeoutNanos;
    final LongAdder retries = new LongAdder();

    private final String application;
    private final LongAdder calls = new LongAdder();
    private final LongAdder failures = new LongAdder();
    private volatile long partialUntil = System.nanoTime();
    private volatile boolean closed;
    /** It is null if the client does not look for nodes. */
    private Monitor monitor;

    /** Starts a client, without waiting for the cluster. It throws IllegalArgumentException for an invalid setting. */
    public Client(ClientSettings settings, Log logger) {
        this(settings, logger, InetAddress::getAllByName, Timing.DEFAULT);
    }

    Client(ClientSettings settings, Log logger, Monitor.Resolver resolver, Timing timing) {
        this(settings, logger, timing);
        monitor = new Monitor(this, resolver, settings.discovers());
        background.every(timing.interval, monitor::refresh);
    }

    /** Creates a client that does not look for nodes. */
    Client(ClientSettings settings, Log logger, Timing timing) {
        this.timing = timing;
        authorization = settings.authorization();
        application = settings.applicationHeader();
        clusters = new ClusterCheck(logger, System::nanoTime);
        timeoutNanos = settings.timeoutNanos();
        addresses = new Addresses(settings.endpoints(), background, timing);
        outage = new Outage(timeoutNanos, System::nanoTime);
        log = new ClientLog(logger, addresses);
        tracing = new Tracing(logger);
    }

    /**
     * Sends a call, and retries it on other nodes if necessary. It returns the first reply that a retry would not
     * change, which may be an error. It throws KlatchException if no such reply comes in time.
     */
    public Reply send(Call call) {
        if (closed) {
            throw new KlatchException(503, "The application has stopped", null);
        }
        calls.increment();
        requireOneCluster(call);
        Attempts attempts = begin(call);
        Reply reply;
        try {
            reply = attempts.run();
        } catch (KlatchException e) {
            failed(call, attempts, e.describe());
            throw e;
        }
        if (reply.isPartialOutage()) {
            partialUntil = System.nanoTime() + PARTIAL_NANOS;
        }
        if (reply.isFailure()) {
            failed(call, attempts, reply.describe());
            return reply;
        }
        if (reply.status() < 300 || reply.status() == 304) {
            outage.succeeded(call.isWrite());
        }
        log.callSucceeded();
        return reply;
    }

    /**
     * Sends a load that the node holds until the action has its turn. It makes one attempt, and returns null if that
     * fails, or if too many calls are waiting.
     */
    public Reply awaitTurn(Call load) {
        calls.increment();
        return begin(load).runOnce(TURN_WAIT_NANOS);
    }

    /** Starts one attempt of a call whose failure does no harm, and returns at once. */
    public void sendInBackground(Call call) {
        calls.increment();
        Attempts attempts = begin(call);
        background.run(call, () -> attempts.runOnce(0));
    }

    private Attempts begin(Call call) {
        call.header("Klatch-Application", application);
        tracing.current().addTo(call);
        return new Attempts(this, call);
    }

    private void requireOneCluster(Call call) {
        if (call.namesUserOrId()) {
            clusters.awaitCertainty(addresses, timing.attempt);
        }
        String conflict = clusters.conflict();
        if (conflict != null) {
            failures.increment();
            throw KlatchException.outage("klatch's nodes are in different clusters (different-clusters)", conflict);
        }
    }

    private void failed(Call call, Attempts attempts, String cause) {
        failures.increment();
        if (call.isWrite()) {
            outage.writeFailed(attempts.began, attempts.hasTimedOut());
        }
        log.callFailed(cause);
    }

    /**
     * Reports whether a new session with this secret could be stored. Couchbase spreads sessions over its servers, and
     * the secret decides which server gets a session. If that server is down, this returns false, and the caller can
     * generate another secret. It asks a node only after a recent "store-partial" error, and otherwise returns true.
     */
    public boolean canStore(String secret) {
        if (System.nanoTime() - partialUntil >= 0) {
            return true;
        }
        try {
            return !send(new Call("GET /v1/session?passive", secret)).isPartialOutage();
        } catch (KlatchException e) {
            // No node is available, so the caller would gain nothing by trying another secret. Accept this one, and
            // stop checking. Saving the new session will report the outage.
            partialUntil = System.nanoTime();
            return true;
        }
    }

    /**
     * Returns a future that completes once a node has replied that it is ready. That tells one hung node from an outage
     * sooner than a call, which tries one node after another. In an outage, all callers get the same future.
     */
    public CompletableFuture<Void> findReadyNode() {
        return monitor == null ? CompletableFuture.completedFuture(null) : monitor.findReady();
    }

    public boolean isClosed() {
        return closed;
    }

    /** Fails the calls in flight, closes the connections, and ends the threads. */
    @Override
    public void close() {
        closed = true;
        addresses.close();
        background.close();
        tracing.stop();
    }

    @Override
    public boolean isAvailable() {
        return addresses.anyReady() && clusters.conflict() == null;
    }

    @Override
    public List<NodeHealth> getNodes() {
        return addresses.all().stream().map(Address::health).collect(Collectors.toList());
    }

    @Override
    public long getCalls() {
        return calls.sum();
    }

    @Override
    public long getRetries() {
        return retries.sum();
    }

    @Override
    public long getFailures() {
        return failures.sum();
    }
}
