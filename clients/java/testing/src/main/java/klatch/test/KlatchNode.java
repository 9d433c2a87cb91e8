package klatch.test;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;

/**
 * A real node, whose store is in memory. All tests of a JVM share one, as they share Spring's contexts. It stops when
 * the JVM ends, even if that is killed.
 */
public final class KlatchNode {
    /** The command for klatch run. It prints what a client needs, and waits until the JVM's end closes its input. */
    private static final String SCRIPT = "echo \"$KLATCH_NODES $KLATCH_TOKEN\"; read line";

    private static KlatchNode shared;

    private final Process process;
    private final String url;
    private final String token;

    private KlatchNode(Process process, String url, String token) {
        this.process = process;
        this.url = url;
        this.token = token;
    }

    /**
     * Returns the node, and starts it if it is not running.
     *
     * @throws IllegalStateException if there is no program for this platform, or the node does not start
     */
    public static synchronized KlatchNode shared() {
        if (shared == null || !shared.process.isAlive()) {
            try {
                shared = start(Program.find());
            } catch (IOException e) {
                throw new UncheckedIOException("cannot start klatch: " + e.getMessage(), e);
            }
        }
        return shared;
    }

    private static KlatchNode start(Path program) throws IOException {
        Path log = Files.createTempFile("klatch-", ".log");
        log.toFile().deleteOnExit();
        var builder = new ProcessBuilder(program.toString(), "run", "--store", "memory:", "/bin/sh", "-c", SCRIPT);
        // These could name a real cluster, or its settings.
        builder.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        Process process = builder.redirectError(log.toFile()).start();
        String line = process.inputReader().readLine();
        if (line == null) {
            throw new IllegalStateException("klatch did not start: " + Files.readString(log));
        }
        String[] fields = line.split(" ");
        return new KlatchNode(process, fields[0], fields[1]);
    }

    /** Returns the URL of the node's API, for a client's setting {@code nodes}. */
    public String url() {
        return url;
    }

    /** Returns the API token, for a client's setting {@code token}. */
    public String token() {
        return token;
    }
}
