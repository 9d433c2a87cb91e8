package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A process of $KLATCH_BINARY, with its store in memory unless it is the {@link #member} of a cluster. */
final class TestNode implements AutoCloseable {
    final String url;
    final String admin;
    private final Process process;
    private final Path log;

    TestNode(Path directory) throws Exception {
        this(directory, "--store=memory:", "--gossip=off");
    }

    private TestNode(Path directory, String... flags) throws Exception {
        String binary = System.getenv().getOrDefault("KLATCH_BINARY", "../../bin/klatch");
        log = Files.createTempFile(directory, "klatch", ".log");
        var command =
                new ProcessBuilder(binary, "serve", "--http=127.0.0.1:0", "--admin=127.0.0.1:0", "--log.format=json");
        command.command().addAll(List.of(flags));
        command.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        process = command.redirectErrorStream(true).redirectOutput(log.toFile()).start();
        url = "http://" + awaitAddress("http");
        admin = "http://" + awaitAddress("admin");
    }

    /** Starts one of the nodes that share a SQLite file in a directory. The first has no seed. */
    static TestNode member(Path directory, String name, TestNode seed) throws Exception {
        return new TestNode(
                directory,
                "--name=" + name,
                "--store=sqlite:" + directory.resolve("klatch.db"),
                "--gossip=127.0.0.1:0",
                "--join=" + (seed == null ? "" : seed.awaitAddress("gossip")));
    }

    private String awaitAddress(String listener) throws Exception {
        Matcher address = Pattern.compile('"' + listener + "\":\"(?:http://)?([\\d.:]+)\"")
                .matcher("");
        while (!address.reset(Files.readString(log)).find()) {
            assertFalse(process.waitFor(20, TimeUnit.MILLISECONDS), Files.readString(log));
        }
        return address.group(1);
    }

    /** Sends a signal, such as STOP or CONT. */
    void signal(String name) throws Exception {
        new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid())
                .start()
                .waitFor();
    }

    @Override
    public void close() {
        process.destroyForcibly().onExit().join();
    }
}
