package klatch.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

class KlatchNodeTest {
    @Configuration
    static class Empty {}

    private static int status(String url, String token) throws IOException {
        var connection =
                (HttpURLConnection) URI.create(url + "/v1/members").toURL().openConnection();
        connection.setRequestProperty("Authorization", "Bearer " + token);
        return connection.getResponseCode();
    }

    @Nested
    @KlatchTest
    class Plain {
        @Test
        void getsANodeThatNeedsItsToken(KlatchNode node) throws IOException {
            assertEquals(200, status(node.url(), node.token()));
            assertEquals(401, status(node.url(), "other"));
        }
    }

    @Nested
    @KlatchTest
    @SpringJUnitConfig(Empty.class)
    @TestPropertySource(properties = "klatch.nodes=http://127.0.0.1:1")
    class Annotated {
        @Test
        void usesTheNodeInsteadOfTheConfiguredOne(@Autowired Environment environment) throws IOException {
            assertEquals(200, status(environment.getProperty("klatch.nodes"), environment.getProperty("klatch.token")));
        }
    }

    @Nested
    @SpringJUnitConfig(Empty.class)
    @TestPropertySource(properties = "klatch.nodes=http://127.0.0.1:1")
    class NotAnnotated {
        @Test
        void keepsItsOwnContext(@Autowired Environment environment) {
            assertEquals("http://127.0.0.1:1", environment.getProperty("klatch.nodes"));
            assertNull(environment.getProperty("klatch.token"));
        }
    }

    @Test
    void namesAnUnsupportedPlatform() {
        String got = assertThrows(IllegalStateException.class, () -> Program.unpack("Windows 11", "amd64"))
                .getMessage();
        assertTrue(got.startsWith("there is no klatch for windows 11-amd64, only for linux-amd64"), got);
    }

    @Test
    void namesAMissingJar() {
        String got = assertThrows(IllegalStateException.class, () -> Program.unpack("Mac OS X", "aarch64"))
                .getMessage();
        assertTrue(got.startsWith("klatch-server-darwin-arm64 is not on the class path"), got);
    }
}
