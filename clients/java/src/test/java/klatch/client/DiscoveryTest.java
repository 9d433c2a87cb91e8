package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class DiscoveryTest extends FakeCluster {
    @Test
    void outlivesItsSeedAndKeepsTheTenant() throws Exception {
        FakeNode seed = node("a");
        FakeNode second = node("b");
        seed.members = List.of(seed.member(), second.member());
        second.members = seed.members;
        resolver = host -> InetAddress.getAllByName("127.0.0.1");
        start("http://my_shop.test:" + seed.port() + "/prefix/");
        awaitState(second, "ready");
        assertEquals("/prefix/readyz", seed.probes.get(0).target());
        seed.close();
        FakeNode third = node("d");
        third.members = List.of(second.member(), third.member());
        second.members = third.members;
        awaitState(third, "ready");

        client.send(read()).orThrow();
        assertEquals("/v1/session", third.calls.get(0).target());
        assertEquals("my_shop.test:" + seed.port(), third.calls.get(0).headers().getFirst("Host"));
        assertEquals("Bearer token", third.calls.get(0).headers().getFirst("Authorization"));
        assertEquals(
                List.of(false, true, true),
                client.getNodes().stream().map(NodeHealth::isLearned).toList());
    }

    @Test
    void callNamesTheMemberAndItsListedHostBesideAMalformedMember() throws Exception {
        FakeNode seed = node("a");
        FakeNode member = node("b");
        seed.members = List.of(
                Map.of("id", "c", "address", "[ip:]:7070"),
                Map.of("id", "b", "address", member.address(), "host", "shop.test"));
        member.handler = request -> FakeNode.error(421, "wrong-member", false);
        connect(seed);
        awaitState(member, "ready");
        client.send(read()).orThrow();
        assertEquals("shop.test", member.calls.get(0).headers().getFirst("Host"));
        assertEquals("b", member.calls.get(0).headers().getFirst("Klatch-Member"));
        assertNull(seed.calls.get(0).headers().get("Klatch-Member")); // it may be a load balancer
    }

    @Test
    void strangerGetsNoTokenAndCausesNoNoise() throws Exception {
        FakeNode seed = node("a");
        FakeNode stranger = node("d");
        seed.members = List.of(stranger.member());
        stranger.id = "b";
        connect(seed);
        awaitProbes(stranger);
        client.send(read()).orThrow();
        assertEquals(0, stranger.calls.size() + stranger.listings.size());
        assertEquals("it is not the listed member", client.getNodes().get(1).getCause());
        assertNull(stranger.probes.get(0).headers().get("Authorization"));
        assertEquals(List.of("klatch: ready nodes: [a (" + seed.address() + ")]"), log);
    }

    @ParameterizedTest
    @ValueSource(ints = {401, 403, 421})
    void memberThatDeniesACallMustBeVerifiedAgain(int status) throws Exception {
        FakeNode seed = node("a");
        FakeNode member = node("d");
        seed.members = List.of(member.member());
        connect(seed);
        awaitState(member, "ready");
        member.listingStatus = status;
        member.handler = request -> FakeNode.error(status, "denied", false);
        client.send(read()).orThrow();
        awaitProbes(member);
        client.send(read()).orThrow();
        assertEquals(1, member.calls.size());
    }

    @Test
    void avoidsAndLogsANodeThatIsNotReady() throws Exception {
        FakeNode preferred = node("d");
        connect(preferred, node("a"));
        preferred.probeStatus = 503;
        awaitProbes(preferred);
        client.send(read()).orThrow();
        assertEquals(List.of(), preferred.calls);
        preferred.probeStatus = 200;
        awaitProbes(preferred);
        String node = "klatch: node d (" + preferred.address() + ") is ";
        assertEquals(List.of(node + "not ready: status 503", node + "ready again"), log.subList(1, log.size()));
    }

    @Test
    void logsReadyNodesOfTwoClustersOnce() throws Exception {
        FakeNode foreign = node("y-c");
        foreign.probeStatus = 503;
        connect(node("x-a"), node("x-b"), foreign);
        awaitProbes(foreign);
        assertEquals(1, log.size(), log.toString());
        foreign.probeStatus = 200;
        awaitProbes(foreign);
        String error = "klatch: (x-. .* and y-c|y-c .* and x-.) .* different clusters.*";
        await(() -> log.stream().anyMatch(line -> line.matches(error)));
        awaitProbes(foreign);
        assertEquals(1, log.stream().filter(line -> line.matches(error)).count(), log.toString());
    }

    @Test
    void closedProbeConnectionIsNoFailure() throws Exception {
        FakeNode node = node("a");
        connect(node);
        node.droppedPort = node.probes.get(0).port();
        awaitProbes(node);
        assertEquals(1, log.size(), log.toString());
    }

    @Test
    void followsDnsAndSurvivesItsFailure() throws Exception {
        FakeNode node = node("a");
        InetAddress dead = InetAddress.getByName("::1");
        resolver = host -> new InetAddress[] {dead};
        start("http://klatch.test:" + node.port());
        await(() -> !log.isEmpty());
        assertTrue(log.get(0).startsWith("klatch: no node is ready; http://klatch.test"), log.get(0));
        resolver = host -> new InetAddress[] {dead, InetAddress.getByName("127.0.0.1")};
        client.send(read()).orThrow();
        resolver = host -> {
            throw new UnknownHostException(host);
        };
        awaitProbes(node);
        assertEquals(2, client.getNodes().size());
    }

    @Test
    void slowNameHoldsUpNothing() throws Exception {
        FakeNode node = node("a");
        var slow = new CompletableFuture<InetAddress[]>();
        resolver = host -> host.equals("slow.test") ? slow.join() : InetAddress.getAllByName(host);
        start("http://slow.test,http://" + node.address());
        client.send(read()).orThrow();
        awaitProbes(node);
        slow.complete(new InetAddress[0]);
    }

    @Test
    void firstLookupThatHangsIsAnOutage() throws Exception {
        var slow = new CompletableFuture<InetAddress[]>();
        resolver = host -> slow.join();
        settings.timeoutSeconds = 1;
        start("http://slow.test");
        await(client.outage::isTotal);
        slow.complete(new InetAddress[0]);
    }

    @Test
    void logsTheReturnOfAMemberThatHadLeftTheList() throws Exception {
        FakeNode seed = node("a");
        FakeNode member = node("b");
        connect(seed);
        seed.members = List.of(member.member());
        awaitProbes(member);
        member.probeStatus = 503;
        await(() -> log.size() == 2);
        seed.members = List.of();
        await(() -> client.getNodes().size() == 1);
        member.probeStatus = 200;
        seed.members = List.of(member.member());
        await(() -> log.size() == 3);
    }

    @Test
    void prefersThisHostWhileItIsHealthy() {
        var endpoint = new Endpoint("http://klatch.test", null);
        var sidecar = new Address(endpoint, new InetSocketAddress("127.0.0.1", 1), null, null);
        var remote = new Address(endpoint, new InetSocketAddress("203.0.113.77", 1), null, null);
        for (int key = 0; key < 40; key++) {
            sidecar.suspect = key % 2 == 0;
            assertEquals(sidecar.suspect ? remote : sidecar, Address.best(List.of(remote, sidecar), "key" + key));
        }
    }

    @Test
    void verifiesEachCertificateForItsOwnName(@TempDir Path directory) throws Exception {
        useCertificate(createCertificate(directory, "dns:seed.test,dns:member.test"));
        FakeNode seed = node("a");
        FakeNode named = node("b");
        FakeNode unnamed = node("d");
        seed.members =
                List.of(Map.of("id", "b", "address", named.address(), "serverName", "member.test"), unnamed.member());
        resolver = host -> InetAddress.getAllByName("127.0.0.1");
        interval = TimeUnit.SECONDS.toNanos(1);
        start("https://seed.test:" + seed.port());
        awaitState(named, "ready");
        awaitState(unnamed, "unreachable");
        assertEquals(List.of(), unnamed.probes);
    }
}
