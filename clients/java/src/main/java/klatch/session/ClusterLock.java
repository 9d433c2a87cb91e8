package klatch.session;

import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;

/**
 * A request's lock on its session, which keeps the session's other requests from locking or saving it, on all servers.
 * The lock has a short TTL, so that it ends soon after a crash. This class renews the lock until the request releases
 * it, or has held it too long.
 */
final class ClusterLock {
    private static final String TTL = "5s";
    private static final int RENEW_MILLIS = 1500;

    final String token;
    /**
     * The key by which renewals and the release name the session. A request that changes the session's ID keeps its
     * lock, and must set this field to the new key.
     */
    volatile Key key;

    private final Engine engine;
    private final Credentials credentials;
    private volatile Future<?> renewal;

    /** Returns the call that waits for the lock, and reads the session. */
    static Call acquisition(Key key) {
        return new Call("POST /v1/session/lock", key.secret()).json(Map.of("ttl", TTL));
    }

    /**
     * Starts renewing the lock that a reply has granted, so that its TTL does not run out. After
     * {@link Engine#maxLockTime}, it calls onOverdue and releases the lock.
     */
    ClusterLock(Engine engine, Credentials credentials, Key key, Reply grant, Runnable onOverdue) {
        this.engine = engine;
        this.credentials = credentials;
        this.key = key;
        token = (String) grant.json().get("token");
        long deadline = System.nanoTime() + engine.maxLockTime.toNanos();
        renewal = engine.timers.scheduleWithFixedDelay(
                () -> renew(deadline, onOverdue), RENEW_MILLIS, RENEW_MILLIS, TimeUnit.MILLISECONDS);
    }

    private void renew(long deadline, Runnable onOverdue) {
        if (System.nanoTime() - deadline > 0) {
            onOverdue.run();
            release();
            return;
        }
        send(new Call("PUT /v1/session/lock", key.secret()).json(Map.of("ttl", TTL)));
    }

    /**
     * Stops renewing the lock, but does not release it. Use it when a save or a logout has already released the lock.
     */
    void forget() {
        renewal.cancel(false);
    }

    void release() {
        forget();
        send(new Call("DELETE /v1/session/lock", key.secret()));
    }

    /**
     * Sends a call that renews or releases the lock. A failure is only logged, which is safe. After a failed release,
     * the lock ends when its TTL runs out. After failed renewals, the request may lose the lock without noticing. If
     * another request then locks or changes the session, the node refuses this request's save.
     */
    private void send(Call call) {
        try {
            engine.send(call.header("Klatch-Lock", token).header("Klatch-Proof", credentials.proof));
        } catch (KlatchException e) {
            engine.log.write(Level.DEBUG, "Cannot renew or release a session lock", e);
        }
    }
}
