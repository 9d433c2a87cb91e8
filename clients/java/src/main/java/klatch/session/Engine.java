package klatch.session;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.ScheduledExecutorService;
import java.util.function.Supplier;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.ConflictLog;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.ListenerQueue;
import klatch.common.Warnings;

/** What the {@link RemoteSession}s of one application share. It is thread-safe. */
public final class Engine {
    private static final int MAX_DRAWS = 16;

    public final ListenerQueue queue;
    /** How long a request may hold its session's lock. Only tests change this field and the next. */
    public volatile Duration maxLockTime = Duration.ofMinutes(5);

    public volatile ConflictLog conflicts;

    final Client.Log log;
    final Warnings warnings;
    final ScheduledExecutorService timers;
    private final Supplier<Client> client;

    public Engine(
            Supplier<Client> client, Client.Log log, Warnings warnings, ScheduledExecutorService timers, String queue) {
        this.client = client;
        this.log = log;
        this.warnings = warnings;
        this.timers = timers;
        this.queue = new ListenerQueue(this::send, queue, this::report);
        conflicts = new ConflictLog(log, System::nanoTime);
    }

    /** Returns a RemoteSession for calls that belong to no request of the session. */
    public RemoteSession outsideRequest() {
        return new RemoteSession(this, new WebRequest());
    }

    /**
     * Returns a random key under which a session can be stored. A store such as Couchbase has several servers, and the
     * key decides which of them holds the session. If that server is down, the method draws another key. It may block.
     */
    public Key drawKey(Supplier<Key> random) {
        Key key = random.get();
        for (int draws = 1; draws < MAX_DRAWS && !client.get().canStore(key.secret()); draws++) {
            key = random.get();
        }
        return key;
    }

    /**
     * Logs a failed call. An outage or a conflict is logged at the level DEBUG only, because the {@link Client} and the
     * {@link ConflictLog} already report those, without flooding the log with an entry for each request.
     */
    public void report(KlatchException e) {
        log.write(e.isLogged() ? Level.DEBUG : Level.WARNING, e.describe(), e.getCause());
    }

    Client client() {
        return client.get();
    }

    Reply send(Call call) {
        return client.get().send(call);
    }
}
