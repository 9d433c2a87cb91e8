package klatch.cache;

import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import klatch.client.Client;
import klatch.client.Tracing;

/** The caches of one application. They share their checks. It is thread-safe. */
public final class Caches implements AutoCloseable {
    /** Finds the trace that a call continues. The integration starts it, with the application's class loader. */
    public final Tracing tracing;

    final String application;
    final Client.Log log;
    final Calls calls;
    final Checks checks;
    final Fills fills;
    final Gets gets;
    final Invalidations invalidations;
    final Writes writes;

    /** It asks "client" before each call, and never closes the result, so that the sessions can lend theirs. */
    public Caches(String application, Supplier<Client> client, Client.Log log) {
        Scopes.checkName("the application", application);
        this.application = application;
        this.log = log;
        tracing = new Tracing(log);
        calls = new Calls(client, application);
        checks = new Checks(calls, log);
        fills = new Fills(calls, checks);
        gets = new Gets(calls, checks, fills);
        invalidations = new Invalidations(calls, checks, tracing, log);
        writes = new Writes(calls, checks, fills, invalidations);
    }

    /** Creates a cache, which keeps up to maxBytes in this process. It throws IllegalArgumentException. */
    public SharedCache create(String name, long maxBytes, Codec codec) {
        Scopes.checkName("a cache", name);
        if (maxBytes <= 0) {
            throw new IllegalArgumentException("The size of the cache \"" + name + "\" must be positive");
        }
        return new SharedCache(this, name, maxBytes, codec);
    }

    /** Returns the check that covers the request, once it has succeeded or failed. */
    public CompletableFuture<Check> check(Request request) {
        Check check = checks.of(request);
        return request.ready(check).thenApply(ignored -> check);
    }

    /**
     * Returns the last check that this process has completed, for {@link SharedCache#put}. Call it before changing data
     * whose new value will be put. If another request then changes the data again, the put does not store its older
     * value. A check that is still in flight would not do: it may reach the node after both changes.
     */
    public Check lastCheck() {
        return checks.last;
    }

    @Override
    public void close() {
        fills.flush();
        invalidations.close();
        calls.close();
        checks.cancelReport();
    }
}
