package klatch.servlet;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.gson.Gson;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class PathPrefixesTest {
    private record Vectors(List<String> refused, List<Accepted> accepted) {}

    private record Accepted(String entry, String exempt, List<String> locks, List<String> skips) {}

    /** Reads the vectors that all clients share. */
    private static Vectors vectors() throws IOException {
        return new Gson().fromJson(Files.readString(Path.of("../testdata/lock-paths.json")), Vectors.class);
    }

    @Test
    void entryThatCanMatchNoRequestIsRefused() throws IOException {
        for (String entry : vectors().refused()) {
            assertThrows(IllegalArgumentException.class, () -> new PathPrefixes("lockPaths", entry + ",/pay"), entry);
        }
        assertThrows(IllegalArgumentException.class, () -> new PathPrefixes("lockPaths", "POST /cart/{id}"));
    }

    @Test
    void entrySelectsItsRequests() throws IOException {
        for (Accepted vector : vectors().accepted()) {
            var locked = new PathPrefixes("lockPaths", vector.entry());
            var exempt = new PathPrefixes("noLockPaths", vector.exempt());
            Predicate<String> locks = request -> {
                URI target = URI.create(request.split(" ")[1]);
                return locked.selects(request.split(" ")[0], target.getPath(), target.getRawPath(), exempt);
            };
            var requests = Stream.concat(vector.locks().stream(), vector.skips().stream());
            assertEquals(vector.locks(), requests.filter(locks).toList(), vector.entry());
        }
    }

    @ParameterizedTest
    @CsvSource({
        "PUT /cart, , true",
        "PATCH /cart, , true",
        "DELETE /cart, , true",
        "GET /cart, , false",
        "DELETE /other, , false",
        "/, DELETE /cart, true",
        "/, POST /cart, false"
    })
    void postCannotAvoidLockThroughHiddenMethod(String locked, String exempt, boolean want) {
        var paths = new PathPrefixes("lockPaths", locked);
        assertEquals(want, paths.selects("POST", "/cart", "/cart", new PathPrefixes("noLockPaths", exempt)));
    }
}
