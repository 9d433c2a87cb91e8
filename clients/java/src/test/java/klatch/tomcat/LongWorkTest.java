package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

/** Requests that end late or never, and the application's own threads. */
class LongWorkTest extends ClusterFixture {
    /** Stands for a collection that a thread changes faster than it can be serialized. */
    static final class Job implements Serializable {
        volatile int done;
        transient volatile boolean busy;

        private void writeObject(ObjectOutputStream out) throws IOException {
            if (busy) {
                throw new ConcurrentModificationException();
            }
            out.defaultWriteObject();
        }
    }

    @Test
    void requestThatTomcatDropsLeavesNothingBehind() throws Exception {
        browser.set(a, "x", 1);
        String handler = Server.register((request, response) -> {
            request.startAsync();
            throw new IOException("Tomcat 10.1.48 now closes the connection, and never calls onComplete");
        });
        try (var socket = new Socket("127.0.0.1", URI.create(a.url).getPort())) { // a Browser would try again
            String head = "GET /locked HTTP/1.0\r\nHandler: %s\r\nCookie: JSESSIONID=%s\r\n\r\n"
                    .formatted(handler, browser.cookies.get("JSESSIONID"));
            socket.getOutputStream().write(head.getBytes(StandardCharsets.UTF_8));
            socket.getInputStream().readAllBytes();
        }
        assertEquals(new Browser.Page(200, "", List.of()), new Browser().visit(a, NOTHING), "a stranger's page");
        assertEquals(200, browser.send("GET", b.url + "/locked", NOTHING).status());
    }

    @Test
    void timeoutCountsFromTheEndOfARequest() throws Exception {
        browser.change(a, session -> {
            session.setMaxInactiveInterval(8);
            session.setAttribute("x", 1);
        });
        browser.visit(a, (request, response) -> Thread.sleep(5000));
        Thread.sleep(5000);
        assertEquals(1, browser.get(b, "x"));
    }

    @Test
    void eventStreamDoesNotHoldBackAThreadsChange() throws Exception {
        browser.set(a, "user", "ann");
        HttpSession session = browser.ask(a, HttpServletRequest::getSession);
        var started = new CompletableFuture<AsyncContext>();
        var connection = browser.open("GET", a.url, (request, response) -> {
            AsyncContext async = request.startAsync();
            async.setTimeout(0);
            response.flushBuffer();
            started.complete(async);
        });
        AsyncContext stream = started.get();
        session.removeAttribute("user");
        session.setAttribute("x", "old");
        a.manager.processExpires();
        assertNull(browser.get(b, "user"));
        browser.set(b, "x", "new");
        stream.complete();
        connection.getInputStream().readAllBytes();
        assertEquals("new", browser.get(b, "x"));
    }

    @Test
    void progressPollKeepsAnObjectThatAThreadIsChanging() throws Exception {
        var job = new Job();
        browser.set(a, "job", job);
        job.busy = true;
        job.done = 7;
        assertSame(job, browser.get(a, "job"));
        assertEquals(1, logged("keeps changing session attribute \"job\""));
        job.busy = false;
        browser.visit(a, NOTHING);
        assertEquals(7, ((Job) browser.get(b, "job")).done);
    }
}
