package klatch.tomcat;

import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** A request's cluster-wide lock on a session. It renews itself until it is released. */
final class ClusterLock {
    private static final String TTL = "5s";
    private static final int RENEW_MILLIS = 1500;

    final String token;
    private final KlatchManager manager;
    private final Future<?> renewal;

    /** Waits for the lock, and reads at least the given version. */
    static Reply acquire(Client client, Key key, long version) {
        var call = new Call("POST /v1/session/lock", key.secret()).json(Map.of("ttl", TTL));
        return client.send(call.after(version));
    }

    ClusterLock(KlatchManager manager, Key key, String token) {
        this.manager = manager;
        this.token = token;
        Runnable renew = () -> send(new Call("PUT /v1/session/lock", key.secret()).json(Map.of("ttl", TTL)));
        renewal = manager.renewals.scheduleWithFixedDelay(renew, RENEW_MILLIS, RENEW_MILLIS, TimeUnit.MILLISECONDS);
    }

    /** Stops the renewals of a lock that klatch has released. */
    void forget() {
        renewal.cancel(false);
    }

    boolean isHeld() {
        return !renewal.isCancelled();
    }

    void release(Key key) {
        if (isHeld()) {
            forget();
            send(new Call("DELETE /v1/session/lock", key.secret()));
        }
    }

    /** Ignores failures: the lock then expires, and klatch refuses the saves that depend on it. */
    private void send(Call call) {
        try {
            manager.client.send(call.header("Klatch-Lock", token));
        } catch (KlatchException e) {
            manager.getContext().getLogger().debug("Cannot renew or release a session lock", e);
        }
    }
}
