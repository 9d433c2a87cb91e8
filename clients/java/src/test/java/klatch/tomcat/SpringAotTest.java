package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.SpringApplicationAotProcessor;

/** Processes an application ahead of time, as Spring Boot's build plugins do, and starts it with other properties. */
@Tag("slow")
@Tag("any-tomcat")
@Timeout(600)
class SpringAotTest extends ClusterFixture {
    private static final String MANAGER = "--klatch.spring-session=false";
    private static final String SPRING_SESSION = "--klatch.spring-session=true";
    private static final String AHEAD_OF_TIME = "-Dspring.aot.enabled=true";

    private final String nodes = "--klatch.nodes=" + node;
    private final String user = UUID.randomUUID().toString();

    @TempDir
    Path directory;

    private record Result(int status, String output) {}

    @Test
    void buildWithoutNodesRefusesThemAtRunTime() throws Exception {
        build();
        assertRefused("built ahead of time without klatch", nodes, MANAGER);
        assertRefused("built ahead of time without klatch", nodes, SPRING_SESSION);
        assertStoredSessions(0, start(AHEAD_OF_TIME));
        assertStoredSessions(1, start("-Dspring.aot.enabled=false", nodes));
    }

    @Test
    void managerTakesItsNodesAtRunTime() throws Exception {
        build("--klatch.nodes=" + DEAD_NODE, MANAGER);
        assertStoredSessions(1, start(AHEAD_OF_TIME, nodes, MANAGER));
        assertRefused("klatch.enabled", nodes, MANAGER, "--klatch.enabled=false");
        assertRefused("klatch.spring-session", nodes, SPRING_SESSION);
        assertRefused("klatch.user-attribute", nodes, MANAGER, "--klatch.user-attribute=account");
    }

    @Test
    void repositoryTakesItsNodesAtRunTime() throws Exception {
        build("--klatch.nodes=" + DEAD_NODE);
        assertStoredSessions(1, start(AHEAD_OF_TIME, nodes));
        assertRefused("klatch.nodes");
        assertRefused("klatch.spring-session", nodes, MANAGER);
        assertRefused("klatch.user-attribute", nodes, "--klatch.user-attribute=account");
    }

    private void assertStoredSessions(int want, Result run) throws Exception {
        assertEquals(0, run.status, run.output);
        assertEquals(want, sessionsOf(user).size(), run.output);
    }

    private void assertRefused(String reason, String... properties) throws Exception {
        Result run = start(AHEAD_OF_TIME, properties);
        assertNotEquals(0, run.status, run.output);
        assertTrue(
                run.output.lines().anyMatch(line -> line.contains("ahead of time") && line.contains(reason)),
                run.output);
    }

    /** Generates sources, resources and classes in the directory, and compiles the sources there. */
    private void build(String... properties) throws Exception {
        String out = directory.toString();
        var arguments =
                new ArrayList<>(List.of(SpringApplicationAotProcessor.class.getName(), SpringAotShop.class.getName()));
        arguments.addAll(List.of(out, out, out, "example", "shop"));
        arguments.addAll(List.of(properties));
        Result processing = java(arguments);
        assertEquals(0, processing.status, processing.output);

        var javac = new ArrayList<>(List.of("-proc:none", "-nowarn", "-cp", classPath(), "-d", out));
        try (Stream<Path> files = Files.walk(directory)) {
            files.map(Path::toString).filter(name -> name.endsWith(".java")).forEach(javac::add);
        }
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, javac.toArray(String[]::new)));
    }

    private Result start(String mode, String... properties) throws Exception {
        var arguments = new ArrayList<>(List.of(mode, SpringAotShop.class.getName(), "--visitor=" + user));
        arguments.addAll(List.of("--server.address=127.0.0.1", "--server.port=0", "--spring.application.name=shop"));
        arguments.addAll(List.of(properties));
        return java(arguments);
    }

    private Result java(List<String> arguments) throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        var command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath());
        command.command().addAll(arguments);
        command.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        Process process = command.redirectErrorStream(true).start();
        String output = process.inputReader().lines().collect(Collectors.joining("\n"));
        return new Result(process.waitFor(), output);
    }

    private String classPath() {
        return directory + File.pathSeparator + System.getProperty("java.class.path");
    }
}
