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
import java.util.ArrayList;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import klatch.client.FakeCluster;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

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

    @ParameterizedTest
    @CsvSource({
        "/locked, Content-Type, text/event-stream, false",
        "/locked, Content-Type, Text/Event-Stream; charset=UTF-8, false",
        "/locked, Content-Disposition, attachment, false",
        "/locked, content-disposition, Attachment ; filename=a.csv, false",
        "/locked/poll/1, Content-Type, text/html, false",
        "/locked/polls, Content-Type, text/html, true",
        "/locked, Content-Disposition, inline; filename=attachment, true"
    })
    void onlyAnOrdinaryPageKeepsTheLock(String path, String header, String value, boolean keeps) throws Exception {
        browser.set(a, "list", new ArrayList<>());
        var end = new CompletableFuture<Void>();
        var connection = browser.open("GET", a.url + path, (request, response) -> {
            list(request.getSession()).add("long");
            response.setHeader(header, value);
            response.getOutputStream().write(new byte[100_000]);
            end.get();
        });
        try {
            assertEquals(List.of("long"), browser.get(b, "list"));
            assertEquals(keeps, isLocked());
            for (Server server : keeps ? List.<Server>of() : List.of(a, b)) {
                Server.Handler add =
                        (request, response) -> list(request.getSession()).add("next");
                assertEquals(
                        200, browser.send("GET", server.url + "/locked", add).status());
            }
        } finally {
            end.complete(null);
        }
        assertEquals(100_000, connection.getInputStream().readAllBytes().length);
        assertEquals(keeps ? List.of("long") : List.of("long", "next", "next"), browser.get(b, "list"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void laterChangeOfAStreamWaitsForTheHolder(boolean sticky) throws Exception {
        browser.set(a, "n", 1);
        var end = new CompletableFuture<Void>();
        var connection = browser.open("GET", a.url + "/locked", (request, response) -> {
            request.getSession().setAttribute("n", 1);
            response.setContentType("text/event-stream");
            response.flushBuffer();
            end.get();
            request.getSession().setAttribute("x", "late");
        });
        var holder = browser.hold((sticky ? a : b).url + "/locked", s -> {}, s -> s.setAttribute("n", 2));
        long calls = a.manager.getHealth().getCalls();
        end.complete(null);
        FakeCluster.await(() -> a.manager.getHealth().getCalls() > calls);
        assertNull(browser.get(b, "x"));
        assertEquals(200, holder.call().status());
        connection.getInputStream().readAllBytes();
        assertEquals("late", browser.get(b, "x"));
        assertEquals(2, browser.get(b, "n"));
    }
}
