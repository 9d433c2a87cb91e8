package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import org.apache.catalina.session.StandardManager;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * Runs generated sequences on Tomcat's standard manager and on klatch, and compares results, cookies and callbacks. The
 * system properties "sequences" and "seed" set their number and the first seed.
 *
 * <p>It leaves out the documented differences: the version cookie, the grace period, exact times, when values are
 * activated, and shared objects that are no attribute. On two servers, it also leaves out what lives in one JVM: values
 * that are not serializable, the identity of the session object, statistics, and the crawler valve's table.
 */
@Tag("slow")
class DifferentialTest extends ClusterFixture {
    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    @Timeout(1800)
    void agreesWithTheStandardManager(boolean sticky, @TempDir Path directory) throws Exception {
        var control = new StandardManager();
        control.setPathname("SESSIONS.ser");
        control.setPersistAuthentication(true);
        try (var standard = new Deployment(directory.resolve("standard"), control);
                var first = new Deployment(directory.resolve("first"), newManager());
                var second = new Deployment(directory.resolve("second"), newManager())) {
            long start = Long.getLong("seed", 0);
            for (long seed = start; seed < start + Integer.getInteger("sequences", 10); seed++) {
                List<String> want = new Sequence(seed, sticky, List.of(standard)).run();
                List<String> got = new Sequence(seed, sticky, sticky ? List.of(first) : List.of(first, second)).run();
                int line = Arrays.mismatch(want.toArray(), got.toArray());
                if (line >= 0) {
                    String before = "seed " + seed + ", after:\n" + String.join("\n", want.subList(0, line)) + "\n";
                    assertEquals(
                            want.stream().skip(line).limit(3).toList(),
                            got.stream().skip(line).limit(3).toList(),
                            before);
                }
            }
        }
    }

    private static KlatchManager newManager() {
        var manager = new KlatchManager();
        manager.setNodes(node);
        manager.setTimeout(60);
        manager.setLockPaths("/locked");
        manager.setUserAttribute("user");
        manager.setSessionAttributeValueClassNameFilter("(?!.*Trace.Local$).*");
        return manager;
    }
}
