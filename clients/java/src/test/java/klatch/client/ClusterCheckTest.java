package klatch.client;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import org.junit.jupiter.api.Test;

class ClusterCheckTest extends FakeCluster {
    private long now;
    private final ClusterCheck check = new ClusterCheck((level, message, cause) -> log.add(message), () -> now);

    /** Reports one probe per second. Each letter is the cluster that a probe names. */
    private void probe(String clusters) {
        for (String cluster : clusters.split("")) {
            now += SECONDS.toNanos(1);
            check.named(cluster, "node-" + cluster, now - 1);
        }
    }

    private static Call revocation() {
        return new Call("DELETE /v1/users/ann/sessions", null).logout();
    }

    @Test
    void restoresAreHarmless() {
        probe("xxyyyzzz");
        assertNull(check.conflict());
    }

    @Test
    void slowProbeFromBeforeARestoreIsHarmless() {
        probe("xy");
        check.named("x", "slow", now - 1);
        probe("y");
        assertNull(check.conflict());
    }

    @Test
    void nameThatMovesBackLaterIsHarmless() {
        probe("x" + "y".repeat(10) + "xx");
        assertNull(check.conflict());
    }

    @Test
    void conflictIsLoggedOnceAndEndsAfterTenSeconds() {
        probe("xyxyx");
        probe("x".repeat(9));
        assertNotNull(check.conflict());
        probe("x");
        assertNull(check.conflict());
        assertEquals(1, log.size(), log.toString());
    }

    @Test
    void firstRevocationOfAJobFailsWithoutAnAttempt() throws Exception {
        FakeNode first = node("x-a");
        FakeNode second = node("y-b");
        interval = NEVER; // the doubt itself must cause the second probes
        start("http://" + first.address() + ",http://" + second.address());

        var e = assertThrows(KlatchException.class, () -> client.send(revocation()));
        assertEquals(503, e.getStatus());
        for (String part : List.of(first.address(), second.address(), "different-clusters", "one store")) {
            assertTrue(e.describe().contains(part), e.describe());
        }
        assertTrue(e.getMessage().contains("different-clusters"), e.getMessage());
        assertFalse(e.getMessage().contains("127.0.0.1"), e.getMessage());
        assertThrows(KlatchException.class, () -> client.send(read()));
        assertEquals(0, first.calls.size() + second.calls.size());
        assertFalse(client.isAvailable());
    }

    @Test
    void revocationSucceedsBesideADeadNodeAndAnUnknownName() throws Exception {
        FakeNode dead = node("x-b");
        dead.close();
        resolver = host -> {
            if ("gone.test".equals(host)) {
                throw new UnknownHostException(host);
            }
            return InetAddress.getAllByName(host);
        };
        start("http://gone.test,http://" + dead.address() + ",http://"
                + node("x-a").address());
        assertEquals(200, client.send(revocation()).status());
    }
}
