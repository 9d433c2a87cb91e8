package klatch.tomcat;

import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import org.apache.coyote.ActionCode;
import org.apache.coyote.ActionHook;
import org.apache.coyote.OutputBuffer;
import org.apache.coyote.Response;

/**
 * Runs an action before a response's headers are sent, and before it is closed.
 *
 * <p>Tomcat has no callback for this. A response wrapper would have to predict when the buffers overflow, and the
 * container's own code bypasses it. So this class stands between the response and the connector.
 */
final class CommitHook implements ActionHook, OutputBuffer {
    private static final Field HOOK = field("hook");
    private static final Field BUFFER = field("outputBuffer");

    private final Response response;
    private final Runnable action;
    private final ActionHook hook;
    private final OutputBuffer buffer;

    CommitHook(Response response, Runnable action) {
        this.response = response;
        this.action = action;
        hook = (ActionHook) swap(HOOK, this);
        buffer = (OutputBuffer) swap(BUFFER, this);
    }

    void remove() {
        swap(HOOK, hook);
        swap(BUFFER, buffer);
    }

    @Override
    public void action(ActionCode code, Object parameter) {
        if (code == ActionCode.CLOSE || (code == ActionCode.COMMIT && !response.isCommitted())) {
            action.run();
        }
        hook.action(code, parameter);
    }

    @Override
    public int doWrite(ByteBuffer chunk) throws IOException {
        if (!response.isCommitted()) { // AJP would commit without the hook
            action(ActionCode.COMMIT, response);
        }
        return buffer.doWrite(chunk);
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

    private static Field field(String name) {
        try {
            Field field = Response.class.getDeclaredField(name);
            field.setAccessible(true);
            return field;
        } catch (NoSuchFieldException e) {
            throw new IllegalStateException("klatch needs Tomcat 10.1 or 11", e);
        }
    }
}
