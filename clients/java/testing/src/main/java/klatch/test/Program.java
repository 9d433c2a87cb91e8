package klatch.test;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Locale;

/** Finds the klatch program. */
final class Program {
    private static final List<String> PLATFORMS = List.of("linux-amd64", "linux-arm64", "darwin-amd64", "darwin-arm64");

    private Program() {}

    /** Returns the file that the system property klatchBinary names, or else unpacks the one on the class path. */
    static Path find() throws IOException {
        String named = System.getProperty("klatchBinary", "");
        return named.isEmpty() ? unpack(System.getProperty("os.name"), System.getProperty("os.arch")) : Path.of(named);
    }

    static Path unpack(String system, String architecture) throws IOException {
        String platform = (system + "-" + architecture)
                .toLowerCase(Locale.ROOT)
                .replace("mac os x", "darwin")
                .replace("x86_64", "amd64")
                .replace("aarch64", "arm64");
        if (!PLATFORMS.contains(platform)) {
            throw new IllegalStateException("there is no klatch for " + platform + ", only for "
                    + String.join(", ", PLATFORMS) + ". On Windows, use WSL.");
        }
        try (InputStream packed = Program.class.getResourceAsStream("/klatch-" + platform + "/klatch")) {
            if (packed == null) {
                throw new IllegalStateException("klatch-server-" + platform + " is not on the class path: "
                        + "use a release for this platform, or name the program with -DklatchBinary=FILE");
            }
            Path directory = Files.createTempDirectory("klatch-"); // only this user has access
            directory.toFile().deleteOnExit();
            Path program = directory.resolve("klatch");
            program.toFile().deleteOnExit();
            Files.copy(packed, program);
            return Files.setPosixFilePermissions(program, PosixFilePermissions.fromString("rwx------"));
        }
    }
}
