package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URL;
import java.nio.file.Path;
import java.util.Date;
import java.util.List;
import java.util.function.Consumer;
import org.apache.catalina.Context;
import org.apache.catalina.startup.Tomcat;
import org.apache.tomcat.util.descriptor.web.LoginConfig;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** An application that has neither Spring Security nor Shiro. */
class UnknownUsersTest extends ClusterFixture {
    private final Tomcat tomcat = new Tomcat();
    private final KlatchManager manager = new KlatchManager();
    private final UserSessions users = new UserSessions(manager);

    @TempDir
    Path directory;

    static final class WithoutSecurity extends ClassLoader {
        @Override
        public URL getResource(String name) {
            return name.matches("org/(springframework/security|apache/shiro)/.*") ? null : super.getResource(name);
        }
    }

    private void launch(Consumer<Context> settings) throws Exception {
        tomcat.setBaseDir(directory.toString());
        tomcat.setPort(0);
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        Context context = tomcat.addContext("/own", null);
        context.setParentClassLoader(new WithoutSecurity());
        Server.addServlet(context);
        manager.setNodes(node);
        context.setManager(manager);
        settings.accept(context);
        tomcat.start();
    }

    private void visit(Server.Handler handler) throws Exception {
        String url = "http://127.0.0.1:" + tomcat.getConnector().getLocalPort() + "/own/";
        assertEquals(200, browser.send("POST", url, handler).status());
    }

    @AfterEach
    void stopTomcat() throws Exception {
        tomcat.stop();
        tomcat.destroy();
    }

    private void assertRefused() {
        var e = assertThrows(IllegalStateException.class, () -> users.endAll("ann"));
        assertTrue(e.getMessage().contains("Set userAttribute"), e.getMessage());
        assertThrows(IllegalStateException.class, () -> users.list("ann"));
    }

    @Test
    void ownLoginWithoutTheSettingIsRefused() throws Exception {
        launch(context -> {});
        visit((request, response) -> request.getSession().setAttribute("account", "ann"));
        assertRefused();
    }

    @Test
    void userOfAnUnknownTypeIsRefused() throws Exception {
        launch(context -> manager.setUserAttribute("account"));
        assertEquals(List.of(), users.list("ann"));
        visit((request, response) -> request.getSession().setAttribute("account", new Date()));
        assertRefused();
    }

    @Test
    void declaredContainerLoginNeedsNoSetting() throws Exception {
        launch(context -> context.setLoginConfig(new LoginConfig("BASIC", null, null, null)));
        users.endAll("ann");
        assertEquals(List.of(), users.list("ann"));
    }

    @Test
    void loginThatNothingDeclaresIsRevokedAfterARestart() throws Exception {
        tomcat.addUser("ann", "secret");
        launch(context -> {});
        visit((request, response) -> {
            request.getSession();
            request.login("ann", "secret");
        });
        restart(manager, same -> {});
        users.endAll("ann");
        assertEquals(List.of(), sessionsOf("ann"));
    }
}
