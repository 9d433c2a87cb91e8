package klatch.cache;

import java.nio.file.Path;
import java.time.Duration;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisClientConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;

/** Also runs Redis, so that a test can compare klatch with the manager that Spring Boot creates for Spring Data Redis. */
abstract class RedisFixture extends SpringCacheFixture {
    static TestRedis redis;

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
        JedisConnectionFactory redisConnections(Environment environment) {
            int port = environment.getProperty("redis.port", Integer.class, redis.port);
            var patient = JedisClientConfiguration.builder()
                    .readTimeout(Duration.ofMinutes(1))
                    .usePooling()
                    .build();
            return new JedisConnectionFactory(new RedisStandaloneConfiguration("127.0.0.1", port), patient);
        }
    }

    @BeforeAll
    static void startRedis(@TempDir Path directory) throws Exception {
        redis = new TestRedis(directory);
    }

    @AfterAll
    static void stopRedis() {
        redis.close();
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
