package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.util.Base64;
import java.util.Map;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ClientSettingsTest {
    @ParameterizedTest
    @ValueSource(strings = {"missing", "/dev/null"})
    void unusableTokenFileIsNamed(String file) {
        var e = assertThrows(IllegalArgumentException.class, () -> ClientSettings.readToken(file));
        assertTrue(e.getMessage().matches("KLATCH_TOKEN_FILE: .*" + file + ".*"), e.getMessage());
    }

    @ParameterizedTest
    @ValueSource(strings = {"http://a http://b", "http://a;http://b", ",http://a,\r\n http://b, ,"})
    void nodesMayHaveAnySeparator(String nodes) {
        var settings = ClientSettings.of(Map.of("nodes", nodes)::get);
        assertEquals("[http://a, http://b]", settings.endpoints().toString());
    }

    @Test
    void switchesAndSecondsMayBeSpelledOtherwise() {
        var settings = ClientSettings.of(Map.of("discovery", "Off", "timeout", "5s ")::get);
        assertEquals("false 5", settings.discovers() + " " + settings.timeoutSeconds);
    }

    @Test
    void tokenFileMayComeFromWindows(@TempDir Path directory) throws IOException {
        Path file = Files.writeString(directory.resolve("token"), "\uFEFFtoken\r\n");
        assertEquals("token", ClientSettings.readToken(file.toString()));

        Files.writeString(file, "\uFEFFtoken\r\n", StandardCharsets.UTF_16LE);
        var e = assertThrows(IllegalArgumentException.class, () -> ClientSettings.readToken(file.toString()));
        assertTrue(e.getMessage().contains("in UTF-8"), e.getMessage());
    }

    @Test
    void caFileMayComeFromWindows(@TempDir Path directory) throws IOException, GeneralSecurityException {
        var system = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        system.init((KeyStore) null);
        byte[] any = ((X509TrustManager) system.getTrustManagers()[0]).getAcceptedIssuers()[0].getEncoded();
        String pem = "\uFEFF-----BEGIN CERTIFICATE-----\r\n%s\r\n-----END CERTIFICATE-----\r\n"
                .formatted(Base64.getMimeEncoder().encodeToString(any));
        Path file = Files.writeString(directory.resolve("ca.pem"), pem);
        var settings = ClientSettings.of(Map.of("nodes", "https://a", "ca", file.toString())::get);
        assertNotNull(settings.endpoints().get(0).tls);
    }
}
