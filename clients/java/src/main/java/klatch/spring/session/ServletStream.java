package klatch.spring.session;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.Writer;
import java.lang.System.Logger.Level;
import java.util.function.Supplier;

/**
 * A servlet's response of server-sent events, which {@link WebSockets} ends with its session. The servlet API cannot
 * close a connection. So an asynchronous request is completed, and a blocking one fails at its next write.
 */
final class ServletStream implements WebSockets.Socket {
    private final WebSockets sockets;
    private final Supplier<AsyncContext> async;
    private volatile boolean ended;
    private boolean finished;

    /** The supplier returns the request's AsyncContext, or null if the request is not asynchronous. */
    ServletStream(WebSockets sockets, Supplier<AsyncContext> async) {
        this.sockets = sockets;
        this.async = async;
    }

    @Override
    public void close() {
        ended = true;
        AsyncContext context = async.get();
        if (finish() && context != null) {
            try {
                context.complete();
            } catch (IllegalStateException e) {
                Sessions.log(Level.DEBUG, "klatch: an event stream has ended by itself", e);
            }
        }
    }

    /** Stops the watch, and reports whether this is the first call. */
    synchronized boolean finish() {
        sockets.remove(this);
        boolean first = !finished;
        finished = true;
        return first;
    }

    void throwIfEnded() throws IOException {
        if (ended) {
            throw new IOException("The session has ended");
        }
    }

    ServletOutputStream guard(ServletOutputStream output) {
        return new Output(output);
    }

    PrintWriter guard(PrintWriter writer) {
        return new PrintWriter(new Text(writer)) {
            @Override
            public boolean checkError() {
                return ended || writer.checkError();
            }
        };
    }

    private final class Text extends Writer {
        private final Writer writer;

        Text(Writer writer) {
            this.writer = writer;
        }

        @Override
        public void write(char[] text, int offset, int length) throws IOException {
            throwIfEnded();
            writer.write(text, offset, length);
        }

        @Override
        public void flush() throws IOException {
            throwIfEnded();
            writer.flush();
        }

        @Override
        public void close() throws IOException {
            writer.close();
        }
    }

    private final class Output extends ServletOutputStream {
        private final ServletOutputStream output;

        Output(ServletOutputStream output) {
            this.output = output;
        }

        @Override
        public void write(int value) throws IOException {
            throwIfEnded();
            output.write(value);
        }

        @Override
        public void write(byte[] bytes, int offset, int length) throws IOException {
            throwIfEnded();
            output.write(bytes, offset, length);
        }

        @Override
        public void print(String text) throws IOException {
            throwIfEnded();
            output.print(text);
        }

        @Override
        public void flush() throws IOException {
            throwIfEnded();
            output.flush();
        }

        @Override
        public void close() throws IOException {
            output.close();
        }

        @Override
        public boolean isReady() {
            return output.isReady();
        }

        @Override
        public void setWriteListener(WriteListener listener) {
            output.setWriteListener(listener);
        }
    }
}
