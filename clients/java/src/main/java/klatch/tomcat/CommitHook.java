package klatch.tomcat;

import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import org.apache.catalina.util.ServerInfo;
import org.apache.coyote.ActionCode;
import org.apache.coyote.ActionHook;
import org.apache.coyote.OutputBuffer;
import org.apache.coyote.Response;

/**
 * Runs an action, which saves the session, just before a response's headers are sent, and again just before the
 * response is closed.
 *
 * <p>Tomcat has no callback for these moments. A response wrapper would have to predict when the buffers overflow, and
 * Tomcat's own code would bypass the wrapper. So this class inserts itself between the response and the connector.
 */
final class CommitHook implements ActionHook, OutputBuffer {
    /**
     * For how long the application's writes are silently discarded once {@link #replaceBody} has sent an error page.
     * Later writes throw IOException, so that an application that streams endlessly stops.
     */
    private static final long DISCARD_NANOS = TimeUnit.SECONDS.toNanos(1);

    private static final String SESSION_ENDED = "The session has ended";

    private final Fields fields;
    private final Response response;
    private final Runnable action;
    /**
     * Reports whether Tomcat has reused the Response object for another request. This CommitHook must then pass all
     * calls on to Tomcat unchanged.
     */
    private final BooleanSupplier stale;

    private final ActionHook hook;
    private final OutputBuffer buffer;
    private volatile Long replacedAt;
    private volatile boolean disconnected;

    /** The private fields of Tomcat that the hook replaces. */
    static final class Fields {
        private final Field hook;
        private final Field buffer;

        /**
         * Looks up the two private fields in Tomcat's response class, and throws IllegalArgumentException if one is
         * missing or not accessible.
         */
        Fields(Class<?> response) {
            hook = find(response, "hook", ActionHook.class);
            buffer = find(response, "outputBuffer", OutputBuffer.class);
        }

        private static Field find(Class<?> owner, String name, Class<?> type) {
            for (Field field : owner.getDeclaredFields()) {
                if (field.getName().equals(name) && field.getType() == type && field.trySetAccessible()) {
                    return field;
                }
            }
            throw new IllegalArgumentException(String.format(
                    "the field %s.%s is missing or not accessible in %s. Use %s, on the class path",
                    owner.getName(), name, ServerInfo.getServerInfo(), Compatibility.TOMCATS));
        }
    }

    CommitHook(Fields fields, Response response, Runnable action, BooleanSupplier stale) {
        this.fields = fields;
        this.response = response;
        this.action = action;
        this.stale = stale;
        var oldHook = (ActionHook) swap(fields.hook, this);
        var oldBuffer = (OutputBuffer) swap(fields.buffer, this);
        // If Tomcat has recycled this response without completing its previous request, that request's CommitHook is
        // still installed. Delegate to Tomcat's original hook and buffer instead, or the old CommitHooks would form an
        // ever longer chain.
        hook = oldHook instanceof CommitHook outer ? outer.hook : oldHook;
        buffer = oldBuffer instanceof CommitHook outer ? outer.buffer : oldBuffer;
    }

    void remove() {
        swap(fields.hook, hook);
        swap(fields.buffer, buffer);
    }

    /**
     * Sends the response's headers, and then the given error page instead of the application's output. Throwing an
     * exception would also stop that output, but Tomcat would log a stack trace for every request while klatch is down.
     */
    void replaceBody(byte[] body) {
        replacedAt = System.nanoTime();
        response.setContentLength(body.length);
        hook.action(ActionCode.COMMIT, response);
        response.setCommitted(true);
        try {
            buffer.doWrite(ByteBuffer.wrap(body));
            hook.action(ActionCode.CLIENT_FLUSH, null);
        } catch (IOException e) {
            hook.action(ActionCode.CLOSE_NOW, e);
        }
    }

    /** Closes the connection, and makes the application's next write fail. Any thread may call it. */
    void disconnect() {
        if (!stale.getAsBoolean()) {
            disconnected = true;
            hook.action(ActionCode.CLOSE_NOW, new IOException(SESSION_ENDED));
        }
    }

    boolean hasReplacedBody() {
        return replacedAt != null;
    }

    @Override
    public void action(ActionCode code, Object parameter) {
        boolean sends = code == ActionCode.CLOSE || (code == ActionCode.COMMIT && !response.isCommitted());
        if (sends && !hasReplacedBody() && !stale.getAsBoolean()) {
            action.run();
        }
        hook.action(code, parameter);
    }

    @Override
    public int doWrite(ByteBuffer chunk) throws IOException {
        // The AJP connector sends the headers on the first write, without calling this hook's action method. So call
        // that method here, to save the session first.
        if (!response.isCommitted()) {
            action(ActionCode.COMMIT, response);
        }
        if (disconnected && !stale.getAsBoolean()) {
            throw new IOException(SESSION_ENDED);
        }
        if (!hasReplacedBody() || stale.getAsBoolean()) {
            return buffer.doWrite(chunk);
        }
        if (System.nanoTime() - replacedAt > DISCARD_NANOS) {
            throw new IOException("The response was replaced, because the session could not be saved");
        }
        int length = chunk.remaining();
        chunk.position(chunk.limit());
        return length;
    }

    @Override
    public long getBytesWritten() {
        return buffer.getBytesWritten();
    }

    private Object swap(Field field, Object value) {
        try {
            Object old = field.get(response);
            field.set(response, value);
            return old;
        } catch (IllegalAccessException e) {
            throw new AssertionError("The field was made accessible", e);
        }
    }
}
