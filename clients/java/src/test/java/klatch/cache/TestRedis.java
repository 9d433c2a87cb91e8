package klatch.cache;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.exceptions.JedisException;

/** A Redis server with an append-only file, so that its values survive a crash. */
final class TestRedis implements TestServer {
    final int port;
    private final ProcessBuilder command;
    private Process process;

    TestRedis(Path directory) throws Exception {
        try (var free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        command = new ProcessBuilder(
                        "redis-server", "--bind", "127.0.0.1", "--port", "" + port, "--save", "", "--appendonly", "yes")
                .directory(directory.toFile())
                .redirectOutput(directory.resolve("redis.log").toFile());
        start();
    }

    @Override
    public void start() throws Exception {
        process = command.start();
        SpringCacheFixture.until(() -> {
            try (var client = connect()) {
                return client.ping() != null;
            } catch (JedisException e) { // it is not listening yet, or is loading its file
                return false;
            }
        });
    }

    Jedis connect() {
        return new Jedis("127.0.0.1", port);
    }

    @Override
    public Process process() {
        return process;
    }
}
