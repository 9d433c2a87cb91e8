package klatch.client;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import klatch.client.Address.Readiness;

/** Resolves names, probes addresses and discovers members. Each step has its own thread, so none waits for another. */
final class Monitor {
    /** Looks up all IP addresses of a host. */
    interface Resolver {
        InetAddress[] resolve(String host) throws UnknownHostException;
    }

    private final Client client;
    private final Resolver resolver;
    private final boolean discovery;
    private volatile boolean discovered;
    /** The result of the last {@link #findReady}. */
    private volatile CompletableFuture<Void> search = CompletableFuture.completedFuture(null);

    Monitor(Client client, Resolver resolver, boolean discovery) {
        this.client = client;
        this.resolver = resolver;
        this.discovery = discovery;
    }

    /** Starts one round of lookups, probes and discovery, without blocking. */
    void refresh() {
        // Let Outage check whether any address is ready. Each probe does that too. But if the first DNS lookup hangs,
        // there is no address to probe, and the outage would go unnoticed.
        client.outage.probed(System.nanoTime(), client.addresses::anyReady);
        for (Address address : client.addresses.all()) {
            address.pool.closeExpired();
            startProbe(address);
        }
        client.addresses.endpoints().forEach(this::startLookup);
        startDiscovery();
    }

    /**
     * Probes all addresses now, unless an earlier search has found none yet. The future completes when a probe finds
     * a ready node. Each address is suspect until its probe has ended, so the next call avoids a node that hangs.
     */
    synchronized CompletableFuture<Void> findReady() {
        if (search.isDone()) {
            search = new CompletableFuture<>();
            List<Address> addresses = client.addresses.all();
            addresses.forEach(address -> address.suspect = true);
            addresses.forEach(this::startProbe);
        }
        return search;
    }

    private void startLookup(Endpoint endpoint) {
        client.background.run(endpoint, () -> lookUp(endpoint));
    }

    private void lookUp(Endpoint endpoint) {
        try {
            client.addresses.resolved(endpoint, List.of(resolver.resolve(endpoint.host)));
        } catch (UnknownHostException e) {
            client.log.lookupFailed(endpoint, e);
        }
        client.addresses.lookedUp(endpoint);
        client.clusters.progressed();
        for (Address address : client.addresses.of(endpoint)) {
            if (address.readiness == Readiness.UNKNOWN) {
                startProbe(address);
            }
        }
    }

    private void startProbe(Address address) {
        client.background.run(address, () -> {
            do {
                probe(address);
            } while (client.clusters.awaitsProbe(address));
        });
    }

    private void probe(Address address) {
        long began = System.nanoTime();
        try {
            address.readiness = askReadiness(address);
        } catch (IOException e) {
            address.cause = e.getMessage();
            address.verified = false;
            address.readiness = Readiness.UNREACHABLE;
            // A call that waits for a lock cannot tell a frozen node from a lock that is still held. End its wait, so
            // that it tries another node.
            address.waiting.abort();
        }
        address.suspect = false;
        client.outage.probed(began, client.addresses::anyReady);
        client.log.probed(address);
        checkCluster(address, began);
        if (address.isReady()) {
            search.complete(null);
        }
        if (!discovered && address.isReady()) {
            startDiscovery();
        }
    }

    private void checkCluster(Address address, long began) {
        boolean counts = address.isReady()
                && !address.endpoint.isLearned()
                && !address.cluster().isEmpty();
        if (counts && client.clusters.named(address.cluster(), address.toString(), began)) {
            client.addresses.all().stream().filter(client.clusters::awaitsProbe).forEach(this::startProbe);
        }
        address.lastProbeBegan = began;
        client.clusters.progressed();
    }

    /**
     * Probes an address. For a learned address, it also checks that the listed member responds there, and accepts the
     * token. It throws IOException if the address is unreachable, or fails that check.
     */
    private Readiness askReadiness(Address address) throws IOException {
        Reply reply = sendProbe(address);
        if (reply.status() != 200 && reply.status() != 503) {
            throw new IOException(reply.describe());
        }
        if (address.endpoint.isLearned()
                && !address.endpoint.memberId.equals(reply.json().get("id"))) {
            address.pool.closeIdle();
            throw new IOException("it is not the listed member");
        }
        address.identify(reply);
        if (!address.isTrusted()) {
            Reply members = get("/v1/members", address, address.probes, client.authorization);
            address.verified = members.status() == 200;
            if (!address.verified && reply.status() == 200) {
                throw new IOException(members.describe());
            }
        }
        address.cause = String.valueOf(reply.json().getOrDefault("state", "status " + reply.status()));
        return reply.status() == 200 ? Readiness.READY : Readiness.NOT_READY;
    }

    /**
     * Sends a probe, and repeats it once if its connection turns out to be closed. A load balancer closes idle
     * connections when it reloads, and that must not make a healthy node count as unreachable.
     */
    private Reply sendProbe(Address address) throws IOException {
        try {
            return get("/readyz", address, address.probes, null);
        } catch (IOException e) {
            if (!address.isReady() || e instanceof InterruptedIOException) {
                throw e;
            }
            return get("/readyz", address, address.probes, null);
        }
    }

    private void startDiscovery() {
        if (!discovery) {
            return;
        }
        client.addresses.usable().stream()
                .filter(address -> !address.isUnreachable())
                .min(Comparator.<Address, Readiness>comparing(address -> address.readiness)
                        .thenComparing(address -> address.endpoint.isLearned()))
                .ifPresent(source -> client.background.run(List.of("members", source), () -> discover(source)));
    }

    private void discover(Address source) {
        try {
            Reply reply = get("/v1/members", source, source.ordinary, client.authorization);
            var members = new ArrayList<Endpoint>();
            for (Object member : (List<?>) reply.orThrow().json().get("members")) {
                try {
                    members.add(new Endpoint(Reply.object(member), source.endpoint));
                } catch (RuntimeException e) {
                    // One member with a malformed address must not hide the others.
                    client.log.discoveryFailed(source, e);
                }
            }
            client.addresses.learn(members).forEach(this::startLookup);
        } catch (IOException | RuntimeException e) {
            client.log.discoveryFailed(source, e);
        }
        discovered = true;
    }

    private Reply get(String path, Address address, Lane lane, String authorization) throws IOException {
        var request = new Call("GET " + path, null).request(address.endpoint, authorization, 0);
        return lane.send(request, client.timing.attempt, System.nanoTime() + 2 * client.timing.attempt);
    }
}
