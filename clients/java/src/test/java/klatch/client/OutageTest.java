package klatch.client;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class OutageTest {
    private static final long SECOND = TimeUnit.SECONDS.toNanos(1);

    private long now;
    private final Outage outage = new Outage(10 * SECOND, () -> now);

    private boolean isTotalAfterProbe(int seconds, boolean ready) {
        long began = now;
        now += seconds * SECOND;
        outage.probed(began, () -> ready);
        return outage.isTotal();
    }

    @Test
    void countsFromTheStartOfTheFirstFailedProbe() {
        assertFalse(isTotalAfterProbe(3, false));
        assertFalse(isTotalAfterProbe(6, false));
        assertTrue(isTotalAfterProbe(1, false));
        assertFalse(isTotalAfterProbe(1, true));
        assertFalse(isTotalAfterProbe(3, false));
    }

    @Test
    void successfulCallRestartsTheClock() {
        assertFalse(isTotalAfterProbe(9, false));
        outage.succeeded(false);
        assertFalse(isTotalAfterProbe(9, false));
        assertTrue(isTotalAfterProbe(1, false));
    }

    @Test
    void suspensionIsNoOutage() {
        assertFalse(isTotalAfterProbe(60, false));
        now += 60 * SECOND;
        assertFalse(outage.isTotal());
    }

    @Test
    void writesFailFastUntilNoneHasFailedForTheTimeout() {
        outage.writeFailed(now, true);
        now += 9 * SECOND;
        outage.writeFailed(now, false);
        now += 9 * SECOND;
        assertTrue(outage.affectsWrites());
        now += SECOND;
        outage.writeFailed(now, false);
        assertFalse(outage.affectsWrites());
    }

    @Test
    void oneFailingWriteAmongSuccessfulOnesIsNoOutage() {
        now += SECOND;
        outage.succeeded(true);
        outage.writeFailed(0, true);
        assertFalse(outage.affectsWrites());
    }
}
