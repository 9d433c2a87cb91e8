package klatch.cache;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.exceptions.JedisConnectionException;

/** Also runs Redis, so that a test can compare klatch with the manager that Spring Boot creates for Spring Data Redis. */
abstract class RedisFixture extends SpringCacheFixture {
    private static Process redis;
    private static int port;

    enum Store {
        REDIS,
        KLATCH
    }

    /** Two servers of one application. */
    record Pair(ConfigurableApplicationContext a, ConfigurableApplicationContext b) implements AutoCloseable {
        @Override
        public void close() {
            a.close();
            b.close();
        }
    }

    static class Connection {
        @Bean
        JedisConnectionFactory redisConnections() {
            return new JedisConnectionFactory(new RedisStandaloneConfiguration("127.0.0.1", port));
        }
    }

    @BeforeAll
    static void startRedis(@TempDir Path directory) throws Exception {
        try (var free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        redis = new ProcessBuilder(List.of("redis-server", "--bind", "127.0.0.1", "--port", "" + port, "--save", ""))
                .directory(directory.toFile())
                .redirectOutput(directory.resolve("redis.log").toFile())
                .start();
        until(() -> {
            try (var client = new Jedis("127.0.0.1", port)) {
                return client.ping() != null;
            } catch (JedisConnectionException e) {
                return false;
            }
        });
    }

    @AfterAll
    static void stopRedis() {
        redis.destroyForcibly().onExit().join();
    }

    static ConfigurableApplicationContext start(Store store, Class<?> configuration, String... properties) {
        String[] all = Stream.concat(
                        Stream.of(NO_WEB, "klatch.cache.enabled=" + (store == Store.KLATCH)), Stream.of(properties))
                .toArray(String[]::new);
        return builder(configuration, all).sources(Connection.class).run();
    }

    static Pair startTwo(Store store, Class<?> configuration) {
        return new Pair(start(store, configuration), start(store, configuration));
    }

    static Cache cache(ConfigurableApplicationContext server, String name) {
        return server.getBean(CacheManager.class).getCache(name);
    }
}
