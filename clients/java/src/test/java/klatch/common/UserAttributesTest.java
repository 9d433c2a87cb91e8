package klatch.common;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.GsonBuilder;
import com.google.gson.ToNumberPolicy;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

class UserAttributesTest {
    private record Vectors(List<Named> named, List<Object> guests, List<Object> unnamed) {}

    private record Named(Object value, String name) {}

    @Test
    void valuesNameTheSameUsersAsInOtherClients() throws IOException {
        Vectors vectors = new GsonBuilder()
                .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
                .create()
                .fromJson(Files.readString(Path.of("../testdata/users.json")), Vectors.class);
        vectors.named().forEach(vector -> assertNames(vector.name(), 0, vector.value()));
        vectors.guests().forEach(value -> assertNames("", 0, value));
        vectors.unnamed().forEach(value -> assertNames("", 1, value));
    }

    private static void assertNames(String user, int warnings, Object value) {
        var log = new ArrayList<String>();
        var users = new UserAttributes("id", List.of(), new Warnings((level, message, cause) -> log.add(message)));
        assertEquals(user, users.namedBy("id", value));
        assertEquals(warnings, log.size(), () -> value + " has logged " + log);
    }
}
