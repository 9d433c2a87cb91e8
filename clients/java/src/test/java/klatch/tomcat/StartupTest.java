package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import org.apache.catalina.Context;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.authenticator.SingleSignOn;
import org.apache.catalina.startup.Tomcat;
import org.apache.catalina.util.StandardSessionIdGenerator;
import org.apache.catalina.valves.PersistentValve;
import org.apache.tomcat.util.IntrospectionUtils;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class StartupTest {
    @ParameterizedTest
    @ValueSource(
            strings = {
                "maxActiveSessions=5",
                "application= ",
                "lockPath=/cart",
                "pathname=SESSIONS.ser",
                "timeout=soon",
                "cacheSize=-1",
                "onUnreadable=skip",
                "lockPaths=cart",
                "lockPaths=post /",
                "lockPaths=POST",
                "lockPaths=/cart POST /",
                "noLockPaths=*.pdf",
                "requestUriIgnorePattern=(",
                "sessionAttributeNameFilter=cart",
                "SingleSignOn",
                "PersistentValve",
                "SessionIdGenerator",
                "sessionIdLength"
            })
    void settingThatCannotBeHonoredFailsTheStart(String setting, @TempDir Path directory) throws Exception {
        var tomcat = new Tomcat();
        tomcat.setBaseDir(directory.toString());
        Context context = tomcat.addContext("", null);
        var manager = new KlatchManager();
        manager.setNodes(ClusterFixture.DEAD_NODE);
        manager.setApplication("shop");
        manager.setUserAttribute("user");
        context.setManager(manager);
        String[] parts = setting.split("=");
        switch (setting) {
            case "SingleSignOn" -> tomcat.getHost().getPipeline().addValve(new SingleSignOn());
            case "PersistentValve" -> context.getPipeline().addValve(new PersistentValve());
            case "SessionIdGenerator" -> manager.setSessionIdGenerator(new StandardSessionIdGenerator() {});
            case "sessionIdLength" -> {
                manager.setSessionIdGenerator(new StandardSessionIdGenerator());
                manager.getSessionIdGenerator().setSessionIdLength(8);
            }
            default -> IntrospectionUtils.setProperty(manager, parts[0], parts[1]); // as for context.xml
        }
        try {
            String message =
                    assertThrows(LifecycleException.class, manager::start).getMessage();
            assertTrue(message.startsWith("klatch: ") && message.contains(parts[0]), message);
        } finally {
            manager.stop();
            manager.destroy();
        }
    }

    @Test
    void missingFieldOfTomcatIsNamed() {
        var e = assertThrows(IllegalArgumentException.class, () -> new CommitHook.Fields(Object.class));
        assertTrue(e.getMessage().contains("java.lang.Object.hook"), e.getMessage());
    }
}
