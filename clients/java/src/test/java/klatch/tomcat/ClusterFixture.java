package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.StreamHandler;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.ClientSettings;
import klatch.client.ConflictLog;
import klatch.common.Names;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.util.ServerInfo;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/**
 * Runs $KLATCH_BINARY and two Tomcats, whose list of nodes includes a dead one. The tag "strict" selects that policy.
 * Actions wait for their turns only with the tag "turns", because the other tests step through overlapping requests.
 */
@Timeout(120)
abstract class ClusterFixture {
    static final String DEAD_NODE = "http://127.0.0.1:1";
    static final Server.Handler NOTHING = (request, response) -> {};

    /** The warnings and errors of all servers since the start of the test class. */
    static final List<String> LOG = new CopyOnWriteArrayList<>();

    static {
        Logger.getLogger("").addHandler(new StreamHandler() {
            @Override
            public void publish(LogRecord entry) {
                if (entry.getLevel().intValue() >= Level.WARNING.intValue()) {
                    LOG.add(entry.getMessage() + " " + entry.getThrown());
                }
            }
        });
    }

    /** A value that fails the request that saves it, because it is too large for klatch. */
    static final class Broken implements Serializable {
        private void writeObject(ObjectOutputStream out) throws IOException {
            out.write(randomBytes(1100 << 10));
        }
    }

    static Server a;
    static Server b;
    private static Process klatch;
    static String node;
    static String admin;

    final Browser browser = new Browser();

    @BeforeAll
    @Timeout(120)
    static void start(@TempDir Path directory, TestInfo test) throws Exception {
        assertTrue(ServerInfo.getServerNumber().startsWith(System.getProperty("tomcat.version", "")));
        String binary = System.getenv().getOrDefault("KLATCH_BINARY", "../../bin/klatch");
        Path log = directory.resolve("klatch.log");
        var command = new ProcessBuilder(
                binary,
                "serve",
                "--store=memory:",
                "--gossip=off",
                "--http=127.0.0.1:0",
                "--admin=127.0.0.1:0",
                "--session.conflict=" + (test.getTags().contains("strict") ? "strict" : "merge"),
                "--session.turns=" + (test.getTags().contains("turns") ? "on" : "off"),
                "--log.format=json");
        if (test.getTags().contains("quota")) {
            command.command().addAll(List.of("--quota.sessions=1MiB", "--session.first-idle=2s"));
        }
        command.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        klatch = command.redirectErrorStream(true).redirectOutput(log.toFile()).start();
        node = awaitUrl("http", log);
        admin = awaitUrl("admin", log);
        LOG.clear();
        a = new Server(directory, "a", node + "," + DEAD_NODE);
        b = new Server(directory, "b", DEAD_NODE + "," + node);
    }

    private static String awaitUrl(String listener, Path log) throws Exception {
        Matcher address = Pattern.compile('"' + listener + "\":\"(?:http://)?([\\d.:]+)\"")
                .matcher("");
        while (!address.reset(Files.readString(log)).find()) {
            assertFalse(klatch.waitFor(20, TimeUnit.MILLISECONDS), Files.readString(log));
        }
        return "http://" + address.group(1);
    }

    @BeforeEach
    void resetRateLimits() {
        for (KlatchManager manager : List.of(a.manager, b.manager)) {
            manager.shared.engine.conflicts = new ConflictLog(manager.shared::logForClient, System::nanoTime);
        }
    }

    @AfterAll
    static void stop() throws Exception {
        klatch.destroyForcibly().waitFor();
        a.close();
        b.close();
    }

    static Client client(String nodes, int timeoutSeconds) {
        var settings = new ClientSettings();
        settings.nodes = nodes;
        settings.timeoutSeconds = timeoutSeconds;
        return new Client(settings, a.manager.shared::logForClient);
    }

    /** Restarts a manager with other settings, and with no session in memory. */
    static void restart(KlatchManager manager, Consumer<KlatchManager> settings) throws LifecycleException {
        manager.stop();
        settings.accept(manager);
        manager.start();
    }

    static byte[] randomBytes(int size) {
        byte[] bytes = new byte[size];
        new Random(size).nextBytes(bytes);
        return bytes;
    }

    static long logged(String text) {
        return LOG.stream().filter(line -> line.contains(text)).count();
    }

    static String api(String method, String path) throws IOException {
        return Browser.script().send(method, node + path, NOTHING).body();
    }

    /** Returns the hashes of a user's sessions in all applications. */
    static List<String> sessionsOf(String user) throws IOException {
        return Pattern.compile("\"id\":\"([^\"]+)")
                .matcher(api("GET", Names.sessionsPath(user)))
                .results()
                .map(id -> id.group(1))
                .toList();
    }

    String id(Server server) throws IOException {
        return browser.ask(server, request -> Server.hash(request.getSession(false)));
    }

    boolean isLocked() {
        String secret =
                a.manager.shared.keyOf(browser.cookies.get("JSESSIONID")).secret();
        Call save = new Call("POST /v1/session/save", secret).change(Map.of(), Map.of("probe", true));
        return a.manager.shared.client.send(save.withoutWaiting()).isError("session-locked");
    }

    @SuppressWarnings("unchecked")
    static List<Object> list(HttpSession session) {
        return (List<Object>) session.getAttribute("list");
    }
}
