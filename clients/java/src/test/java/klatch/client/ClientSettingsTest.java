package klatch.client;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ClientSettingsTest {
    @ParameterizedTest
    @ValueSource(strings = {"missing", "/dev/null"})
    void unusableTokenFileIsNamed(String file) {
        var e = assertThrows(IllegalArgumentException.class, () -> ClientSettings.readToken(file));
        assertTrue(e.getMessage().matches("KLATCH_TOKEN_FILE: .*" + file + ".*"), e.getMessage());
    }
}
