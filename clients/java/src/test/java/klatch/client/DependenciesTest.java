package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import java.util.spi.ToolProvider;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("any-tomcat")
class DependenciesTest {
    private static final List<String> ALLOWED =
            List.of("java.", "javax.management", "javax.net", "org.apache.hc.", "com.google.gson");

    @Test
    void transportUsesOnlyTheJdkHttpCoreAndGson() throws Exception {
        assertTrue(otherDependencies("klatch.tomcat").contains("org.apache.catalina"), "jdeps shows no use of Tomcat");
        assertEquals(List.of(), otherDependencies("klatch.client"));
    }

    @Test
    void springSessionNeedsNoTomcat() throws Exception {
        assertEquals(List.of("klatch.client"), otherDependencies("klatch.common"));
        for (String name : List.of("klatch.servlet", "klatch.spring.session")) {
            assertTrue(otherDependencies(name).stream().noneMatch(used -> used.matches(".*(tomcat|catalina).*")), name);
        }
    }

    @Test
    void sharedManagerNeedsNoContainer() throws Exception {
        assertEquals(
                List.of(),
                otherDependencies("klatch.manager").stream()
                        .filter(used -> !used.matches("jakarta.servlet.*|klatch\\.(client|common|servlet|session)"))
                        .toList());
    }

    @Test
    void sessionEngineNeedsNoFramework() throws Exception {
        assertEquals(List.of("klatch.client", "klatch.common"), otherDependencies("klatch.session"));
    }

    @Test
    void adaptersLeaveTheirCallsToTheSessionEngine() throws Exception {
        assertTrue(classesWithCalls("klatch/session").contains("RemoteSession.class"), "the search finds no call");
        assertEquals(List.of(), classesWithCalls("klatch/manager"));
        assertEquals(List.of(), classesWithCalls("klatch/tomcat"));
        assertEquals(List.of(), classesWithCalls("klatch/spring"));
    }

    /** Returns the classes below a folder that call a method with a Call, as Client.send is. */
    private static List<String> classesWithCalls(String folder) throws Exception {
        URL classes = Client.class.getProtectionDomain().getCodeSource().getLocation();
        var found = new ArrayList<String>();
        try (var files = Files.walk(Path.of(classes.toURI()).resolve(folder))) {
            for (Path file : files.filter(Files::isRegularFile).toList()) {
                if (Files.readString(file, StandardCharsets.ISO_8859_1).contains("Lklatch/client/Call;")) {
                    found.add(file.getFileName().toString());
                }
            }
        }
        return found;
    }

    @Test
    void cacheNeedsNoFramework() throws Exception {
        assertEquals(List.of("com.github.benmanes.caffeine.cache", "klatch.client"), otherDependencies("klatch.cache"));
    }

    /** Returns the packages that the compiled classes of a package use, except the allowed ones. */
    private static List<String> otherDependencies(String packageName) throws Exception {
        URL classes = Client.class.getProtectionDomain().getCodeSource().getLocation();
        String folder = Path.of(classes.toURI()).toString();
        var report = new StringWriter();
        var out = new PrintWriter(report);
        ToolProvider jdeps = ToolProvider.findFirst("jdeps").orElseThrow();
        assertEquals(0, jdeps.run(out, out, "-verbose:package", folder), report::toString);
        return Pattern.compile(" " + Pattern.quote(packageName) + " +-> (\\S+)")
                .matcher(report.toString())
                .results()
                .map(match -> match.group(1))
                .filter(used -> ALLOWED.stream().noneMatch(used::startsWith))
                .toList();
    }
}
