package klatch.glassfish;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import klatch.manager.FailurePage;
import org.apache.catalina.connector.ClientAbortException;
import org.glassfish.grizzly.http.Protocol;
import org.glassfish.grizzly.http.io.OutputBuffer;
import org.glassfish.grizzly.http.server.Response;

/**
 * Runs an action, which saves the session, just before a response's headers are sent, and again just before the
 * application closes the response. Grizzly, GlassFish's HTTP server, has a listener for the first moment. For the
 * second, the hook supplies the response's trailers, which Grizzly reads before it sends the last chunk.
 */
final class CommitHook implements OutputBuffer.LifeCycleListener {
    private final Response response;
    private final OutputBuffer buffer;
    private final Runnable action;
    private final BooleanSupplier stale;
    private final Runnable editHeaders;

    private volatile boolean stopped;
    private volatile FailurePage replacement;
    private volatile Supplier<Map<String, String>> applicationTrailers;
    private volatile boolean suppliesTrailers;

    /** The hook calls editHeaders last before the headers are sent, even after {@link #stop}. */
    CommitHook(Response response, Runnable action, BooleanSupplier stale, Runnable editHeaders) {
        this.response = response;
        this.action = action;
        this.stale = stale;
        this.editHeaders = editHeaders;
        buffer = response.getOutputBuffer();
    }

    void start() {
        buffer.registerLifeCycleListener(this);
    }

    /** Stops running the action. */
    void stop() {
        stopped = true;
        if (suppliesTrailers) {
            buffer.setTrailers(applicationTrailers);
        }
    }

    /** Has the given page sent in place of the application's response, once the action has returned. */
    void replaceWith(FailurePage page) {
        replacement = page;
    }

    boolean hasReplacedBody() {
        return replacement != null;
    }

    @Override
    public void onCommit() throws IOException {
        buffer.removeLifeCycleListener(this);
        runAction();
        if (hasReplacedBody()) {
            sendReplacement();
            return;
        }
        editHeaders.run();
        if (!stopped && !buffer.isClosed() && response.getRequest().getProtocol() != Protocol.HTTP_1_0) {
            applicationTrailers = buffer.getTrailers();
            suppliesTrailers = true;
            buffer.setTrailers(this::beforeLastChunk);
        }
    }

    private Map<String, String> beforeLastChunk() {
        runAction();
        return applicationTrailers == null ? Map.of() : applicationTrailers.get();
    }

    private void runAction() {
        if (!stopped && !stale.getAsBoolean()) {
            action.run();
        }
    }

    /**
     * Sends the page from within the application's write, flush or close. A write would go on to send its own data
     * after the page, which only an exception can prevent. Grizzly ignores later writes.
     */
    private void sendReplacement() throws IOException {
        write(response, replacement);
        if (!buffer.isClosed()) {
            buffer.close();
            throw new ClientAbortException("The response was replaced, because the session could not be saved");
        }
    }

    /** Makes a page the whole content of a response that has not begun. */
    static void write(Response response, FailurePage page) throws IOException {
        response.reset();
        response.getOutputBuffer().setTrailers(null);
        response.setStatus(page.status);
        response.setContentType(page.contentType);
        response.setContentLength(page.body.length);
        if (page.retryAfter != null) {
            response.setHeader("Retry-After", page.retryAfter);
        }
        response.getOutputBuffer().writeByteBuffer(ByteBuffer.wrap(page.body)); // unlike write, it works during close
    }
}
