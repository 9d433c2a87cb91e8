package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;

/** A client with fake nodes. For the key "secret", the IDs sort as d, b, a, c. */
@Tag("any-tomcat")
@Timeout(120)
public abstract class FakeCluster {
    /** A time limit that even a slow machine does not reach. */
    static final long NEVER = TimeUnit.HOURS.toNanos(1);

    final ClientSettings settings = new ClientSettings();
    final List<String> log = new CopyOnWriteArrayList<>();
    final ExecutorService threads = Executors.newCachedThreadPool();
    volatile Monitor.Resolver resolver = InetAddress::getAllByName;
    long interval = TimeUnit.MILLISECONDS.toNanos(20);
    long attempt = NEVER;
    long lockWait = NEVER;
    SSLContext tls;
    Client client;

    private final List<FakeNode> nodes = new ArrayList<>();

    FakeCluster() {
        settings.token = "token";
        settings.timeoutSeconds = 3600;
    }

    FakeNode node(String id) throws IOException {
        var node = new FakeNode(id, tls);
        nodes.add(node);
        return node;
    }

    void start(String urls) {
        settings.nodes = urls;
        Client.Log logger = (level, message, cause) -> {
            if (level != Level.DEBUG) {
                log.add(message);
            }
        };
        client = new Client(
                settings, logger, host -> resolver.resolve(host), new Timing(interval, attempt, NEVER, lockWait));
    }

    /** Starts the client, and waits for its first probes. */
    void connect(FakeNode... seeds) throws InterruptedException {
        start(Stream.of(seeds).map(node -> "http://" + node.address()).collect(Collectors.joining(",")));
        await(() -> !log.isEmpty());
    }

    /** Returns the file of a new key store. */
    static Path createCertificate(Path directory, String names) throws Exception {
        Path file = directory.resolve("node.p12");
        var keytool =
                new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-keystore", file.toString());
        String arguments = "-genkeypair -keyalg EC -alias node -dname CN=node -storepass secret -ext san=" + names;
        keytool.command().addAll(List.of(arguments.split(" ")));
        assertEquals(0, keytool.start().waitFor());
        return file;
    }

    /** Makes new nodes present the certificate in a key store, and the client trust it. */
    KeyStore useCertificate(Path file) throws Exception {
        var store = KeyStore.getInstance(file.toFile(), "secret".toCharArray());
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(store, "secret".toCharArray());
        tls = SSLContext.getInstance("TLS");
        tls.init(keys.getKeyManagers(), null, null);
        settings.ca = Files.write(
                        file.resolveSibling("ca"), store.getCertificate("node").getEncoded())
                .toString();
        return store;
    }

    @AfterEach
    void stop() {
        threads.shutdownNow();
        if (client != null) {
            client.close();
        }
        nodes.forEach(FakeNode::close);
    }

    static Call read() {
        return new Call("GET /v1/session", "secret");
    }

    static Call save() {
        return new Call("POST /v1/session/save", "secret").change(Map.of(), Map.of());
    }

    void awaitState(FakeNode node, String state) throws InterruptedException {
        await(() -> client.getNodes().stream()
                .anyMatch(health -> health.getAddress().equals(node.address())
                        && health.getState().equals(state)));
    }

    static void awaitProbes(FakeNode node) throws InterruptedException {
        int before = node.probes.size();
        await(() -> node.probes.size() >= before + 3);
    }

    /** Waits until the condition holds, or the test times out. */
    public static void await(BooleanSupplier condition) throws InterruptedException {
        while (!condition.getAsBoolean()) {
            Thread.sleep(5);
        }
    }
}
