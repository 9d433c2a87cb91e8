package klatch.client;

import java.lang.System.Logger.Level;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * Logs the warnings about conflicts that nodes send with their replies. In each minute, it logs each text only once,
 * and at most ten texts. It is thread-safe.
 */
public final class ConflictLog {
    private static final long PERIOD_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final int MAX_TEXTS = 10;

    private final Client.Log log;
    private final LongSupplier nanoTime;
    private final Set<String> logged = new HashSet<>();
    private long periodStart;

    public ConflictLog(Client.Log log, LongSupplier nanoTime) {
        this.log = log;
        this.nanoTime = nanoTime;
    }

    public void add(String warning) {
        if (admit(warning)) {
            log.write(Level.WARNING, "klatch: " + warning, null);
        }
    }

    private synchronized boolean admit(String warning) {
        long now = nanoTime.getAsLong();
        if (logged.isEmpty() || now - periodStart >= PERIOD_NANOS) {
            logged.clear();
            periodStart = now;
        }
        return logged.size() < MAX_TEXTS && logged.add(warning);
    }
}
