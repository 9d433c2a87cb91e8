package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.catalina.Context;
import org.apache.tomcat.util.descriptor.web.ErrorPage;

/** What the browser gets if its session could not be loaded or saved. */
final class FailurePage {
    private static final FailurePage PLAIN =
            new FailurePage("text/plain", "The session could not be loaded or saved.\r\n".getBytes(UTF_8));

    final String contentType;
    final byte[] body;

    private FailurePage(String contentType, byte[] body) {
        this.contentType = contentType;
        this.body = body;
    }

    /**
     * Returns the application's error page for a status if that page is an HTML file, or else a plain message. A JSP or
     * servlet is not run, because it may need the session that has just failed.
     */
    static FailurePage of(Context context, int status) {
        ErrorPage page = context.findErrorPage(status);
        if (page == null
                || !page.getLocation().endsWith(".html")
                || !context.getState().isAvailable()) {
            return PLAIN;
        }
        byte[] html = context.getResources().getResource(page.getLocation()).getContent();
        return html == null ? PLAIN : new FailurePage("text/html", html);
    }
}
