package klatch.tomcat;

import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import klatch.client.Call;
import klatch.client.KlatchException;

/** A request's cluster-wide lock on a session. It renews itself until it is released, or has been held too long. */
final class ClusterLock {
    private static final String TTL = "5s";
    private static final int RENEW_MILLIS = 1500;

    final String token;
    /** The session's key. The lock outlasts a change of ID. */
    volatile Key key;

    private final KlatchManager manager;
    private final Credentials credentials;
    private final long deadline;
    private final Runnable onOverdue;
    private final Future<?> renewal;

    /** Returns the call that waits for the lock, and reads the session. */
    static Call acquisition(Key key) {
        return new Call("POST /v1/session/lock", key.secret()).json(Map.of("ttl", TTL));
    }

    ClusterLock(KlatchManager manager, Credentials credentials, Key key, String token, Runnable onOverdue) {
        this.manager = manager;
        this.credentials = credentials;
        this.key = key;
        this.token = token;
        this.onOverdue = onOverdue;
        deadline = System.nanoTime() + manager.maxLockTime.toNanos();
        renewal = manager.timers.scheduleWithFixedDelay(this::renew, RENEW_MILLIS, RENEW_MILLIS, TimeUnit.MILLISECONDS);
    }

    private void renew() {
        if (System.nanoTime() - deadline > 0) {
            onOverdue.run();
            release();
            return;
        }
        send(new Call("PUT /v1/session/lock", key.secret()).json(Map.of("ttl", TTL)));
    }

    /** Stops the renewals of a lock that klatch has released. */
    void forget() {
        renewal.cancel(false);
    }

    void release() {
        forget();
        send(new Call("DELETE /v1/session/lock", key.secret()));
    }

    /** Ignores failures: the lock then expires, and klatch refuses the saves that depend on it. */
    private void send(Call call) {
        try {
            manager.client.send(call.header("Klatch-Lock", token).header("Klatch-Proof", credentials.proof));
        } catch (KlatchException e) {
            manager.getContext().getLogger().debug("Cannot renew or release a session lock", e);
        }
    }
}
