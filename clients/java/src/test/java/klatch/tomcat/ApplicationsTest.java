package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import klatch.client.FakeCluster;
import klatch.common.Key;
import org.apache.catalina.Container;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.core.StandardContext;
import org.apache.catalina.core.StandardHost;
import org.apache.catalina.startup.Tomcat;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The names that keep the sessions of applications apart. */
class ApplicationsTest extends ClusterFixture {
    @Test
    void rootApplicationRefusesTheLoginOfAnother() throws Exception {
        restart(b.manager, manager -> manager.setApplication("wiki"));
        browser.set(a, "user", "admin");
        String cookie = browser.cookies.get("JSESSIONID");
        assertEquals(60, cookie.indexOf('.'), "the length in the guide");
        assertNull(browser.ask(b, request -> request.getSession(false)));
        browser.cookies.put("JSESSIONID", cookie.replace(a.manager.shared.secretSuffix, b.manager.shared.secretSuffix));
        assertNull(browser.ask(b, request -> request.getSession(false)));
    }

    @ParameterizedTest
    @CsvSource({
        "localhost, /new, root, localhost/ and localhost/new are both named",
        "localhost, /new, /other, localhost/other and localhost/new are both named",
        "wiki.example, '', root, localhost/ and wiki.example/ are both named",
        "wiki.example, '', , a root application needs a name"
    })
    void missingOrSharedNameIsRefused(String host, String path, String name, String reason) {
        var e = assertThrows(LifecycleException.class, () -> startBesideTheOthers(host, path, name));
        assertTrue(e.getMessage().contains(reason), e.getMessage());
    }

    @ParameterizedTest
    @CsvSource({
        "localhost, /new, , /new",
        "wiki.example, /other, , wiki.example/other",
        "localhost, '', root, root" // a parallel deployment
    })
    void otherApplicationsStart(String host, String path, String name, String want) throws Exception {
        assertEquals("-" + Key.hash(want), startBesideTheOthers(host, path, name));
    }

    @Test
    void firstLineOfTheLogNamesItsApplication() throws Exception {
        String line = "klatch: (ready nodes|no node is ready).*\\(application \"root\" at localhost/\\).*";
        FakeCluster.await(() -> LOG.stream().anyMatch(entry -> entry.matches(line)));
    }

    /** Starts and stops one more manager in the first Tomcat, and returns the suffix of its IDs. */
    private static String startBesideTheOthers(String hostName, String path, String name) throws LifecycleException {
        Container engine = a.manager.getEngine();
        if (engine.findChild(hostName) == null) {
            var host = new StandardHost();
            host.setName(hostName);
            engine.addChild(host);
        }
        var context = new StandardContext();
        context.setName(path + "##2");
        context.setPath(path);
        context.setWebappVersion("2");
        context.addLifecycleListener(new Tomcat.FixContextListener());
        engine.findChild(hostName).addChild(context);
        var manager = new KlatchManager();
        manager.setContext(context);
        manager.setNodes(node);
        manager.setApplication(name);
        try {
            manager.start();
            return manager.shared.secretSuffix;
        } finally {
            manager.stop();
            manager.destroy();
            context.getParent().removeChild(context);
        }
    }
}
