package klatch.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** Forwards connections to a node on loopback, and records the calls. A client sends a call's headers in one piece. */
final class Relay implements AutoCloseable {
    static final String WAIT = "Klatch-Turn: wait";

    final String url;
    final Queue<String> calls = new ConcurrentLinkedQueue<>();
    /** Whether a call that would wait for a turn loses its connection instead. */
    volatile boolean breaksWaits;

    private final ServerSocket listener = new ServerSocket(0, 200, InetAddress.getByName("127.0.0.1"));

    Relay(String node) throws IOException {
        url = "http://127.0.0.1:" + listener.getLocalPort();
        Browser.inBackground(() -> {
            while (true) {
                Socket client = listener.accept();
                var server =
                        new Socket(listener.getInetAddress(), URI.create(node).getPort());
                Browser.inBackground(() -> copy(client, server, this::admit));
                Browser.inBackground(() -> copy(server, client, reply -> true));
            }
        });
    }

    private boolean admit(String call) {
        calls.add(call);
        return !(breaksWaits && call.contains(WAIT));
    }

    private static Void copy(Socket from, Socket to, Predicate<String> admits) throws IOException {
        try (from;
                to) {
            to.setTcpNoDelay(true);
            byte[] buffer = new byte[1 << 16];
            int length = from.getInputStream().read(buffer);
            while (length > 0 && admits.test(new String(buffer, 0, length, ISO_8859_1))) {
                to.getOutputStream().write(buffer, 0, length);
                length = from.getInputStream().read(buffer);
            }
        }
        return null;
    }

    /** Returns how many calls contain all of the texts. */
    long count(String... texts) {
        return calls.stream()
                .filter(call -> Stream.of(texts).allMatch(call::contains))
                .count();
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }
}
