package klatch.manager;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.lang.System.Logger.Level;

/** What the browser gets if its session could not be loaded or saved. */
public final class FailurePage {
    private static final byte[] PLAIN = "The session could not be loaded or saved.\r\n".getBytes(UTF_8);

    public final int status;
    public final String contentType;
    public final byte[] body;
    /** The value of the Retry-After header, or null. */
    public final String retryAfter;

    /**
     * Uses the application's error page for a status if that page is an HTML file, or else a plain message. A JSP or
     * servlet is not run, because it may need the session that has just failed.
     */
    FailurePage(SharedManager manager, int status) {
        byte[] html = read(manager, manager.errorPageFor(status));
        this.status = status;
        contentType = html.length == 0 ? "text/plain" : "text/html";
        body = html.length == 0 ? PLAIN : html;
        retryAfter = status == 503 ? "1" : null;
    }

    private static byte[] read(SharedManager manager, String location) {
        if (location == null || !location.endsWith(".html") || !manager.isRunning()) {
            return new byte[0];
        }
        try (InputStream content = manager.servletContext().getResourceAsStream(location)) {
            return content == null ? new byte[0] : content.readAllBytes();
        } catch (IOException e) {
            manager.log(Level.WARNING, "klatch: cannot read " + location, e);
            return new byte[0];
        }
    }
}
