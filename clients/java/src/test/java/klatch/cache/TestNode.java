package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A process of $KLATCH_BINARY, with its store in memory unless it is the {@link #member} of a cluster. */
final class TestNode implements TestServer {
    private static final String BINARY = System.getenv().getOrDefault("KLATCH_BINARY", "../../bin/klatch");

    final String url;
    final String admin;
    private final ProcessBuilder command;
    private final Path log;
    private Process process;

    TestNode(Path directory) throws Exception {
        this(directory, "--store=memory:", "--gossip=off");
    }

    private TestNode(Path directory, String... flags) throws Exception {
        log = Files.createTempFile(directory, "klatch", ".log");
        command = new ProcessBuilder(BINARY, "serve", "--http=127.0.0.1:0", "--admin=127.0.0.1:0", "--log.format=json");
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

    /** Returns the value of a series, such as name{label="x"}, or 0 if there is none. */
    double metric(String series) throws IOException {
        try (var in = URI.create(admin + "/metrics").toURL().openStream()) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8)
                    .lines()
                    .filter(line -> line.startsWith(series + " "))
                    .mapToDouble(line -> Double.parseDouble(line.substring(series.length())))
                    .sum();
        }
    }

    /** Runs a command of the CLI against this node, and returns its output. */
    String cli(String... arguments) throws Exception {
        var cli = new ProcessBuilder(BINARY);
        cli.command().addAll(List.of(arguments));
        cli.command().add("--admin=" + URI.create(admin).getAuthority());
        cli.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        try (var out = cli.redirectErrorStream(true).start().getInputStream()) {
            return new String(out.readAllBytes(), StandardCharsets.UTF_8).strip();
        }
    }

    @Override
    public void start() throws Exception {
        for (String listener : List.of("http", "admin", "gossip")) {
            int flag = command.command().indexOf("--" + listener + "=127.0.0.1:0");
            if (flag >= 0) {
                command.command().set(flag, "--" + listener + "=" + awaitAddress(listener));
            }
        }
        process = command.start();
        awaitAddress("http");
    }

    @Override
    public Process process() {
        return process;
    }
}
