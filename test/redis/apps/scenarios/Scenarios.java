import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeoutException;
import java.util.function.BiFunction;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.api.map.event.EntryCreatedListener;
import org.redisson.api.map.event.EntryRemovedListener;
import org.redisson.config.Config;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisIndexedHttpSession;
import org.springframework.session.events.AbstractSessionEvent;

/**
 * Scenarios for Java libraries. test/e2e/redis/scenarios_test.go describes the protocol.
 *
 * <p>Usage: java Scenarios.java jedis|lettuce|redisson address|sentinel
 */
public class Scenarios {
  static final String HOST = "127.0.0.1";
  static final List<String> SENTINELS = List.of(System.getenv("SENTINELS").split(" "));

  public static void main(String[] args) {
    boolean sentinel = args[1].equals("sentinel");
    switch (args[0]) {
      case "jedis" -> serve(sentinel, (s, port) -> new SpringServer(jedis(s, port)));
      case "lettuce" -> serve(sentinel, (s, port) -> new SpringServer(lettuce(s, port)));
      case "redisson" -> serve(sentinel, RedissonServer::new);
      default -> throw new IllegalArgumentException(args[0]);
    }
    System.exit(0); // the libraries' threads would keep the program running
  }

  /** Runs the rounds. Only one server uses Sentinel, so that the two are on different nodes. */
  static <S extends Server<S>> void serve(boolean sentinel, BiFunction<Boolean, Integer, S> start) {
    Map<Integer, S> servers = new HashMap<>();
    for (var input = new Scanner(System.in); input.hasNext(); ) {
      String id = input.next();
      int a = input.nextInt();
      int b = input.nextInt();
      try {
        servers.computeIfAbsent(a, port -> start.apply(false, port));
        servers.computeIfAbsent(b, port -> start.apply(sentinel, port));
        servers.get(a).round(id, servers.get(b));
        System.out.println("ok");
      } catch (Exception | AssertionError e) {
        var causes = new StringBuilder();
        for (Throwable cause = e; cause != null; cause = cause.getCause()) {
          causes.append(cause).append("; ");
        }
        System.out.println(causes.toString().replace('\n', ' '));
      }
    }
  }

  static void expect(String what, Object got, Object want) {
    if (!Objects.equals(got, want)) {
      throw new AssertionError(what + " = " + got + ", want " + want);
    }
  }

  /** An application server, which keeps its connections for all rounds. */
  abstract static class Server<S> {
    final Set<String> events = ConcurrentHashMap.newKeySet();

    abstract void round(String id, S other) throws Exception;

    void await(String event) throws InterruptedException, TimeoutException {
      for (int i = 0; !events.remove(event); i++) {
        if (i == 500) {
          throw new TimeoutException("missed the event " + event);
        }
        Thread.sleep(20);
      }
    }
  }

  static RedisSentinelConfiguration sentinels() {
    var config = new RedisSentinelConfiguration().master("mymaster");
    SENTINELS.forEach(port -> config.sentinel(HOST, Integer.valueOf(port)));
    return config;
  }

  static RedisConnectionFactory jedis(boolean sentinel, int port) {
    return sentinel
        ? new JedisConnectionFactory(sentinels())
        : new JedisConnectionFactory(new RedisStandaloneConfiguration(HOST, port));
  }

  static RedisConnectionFactory lettuce(boolean sentinel, int port) {
    return sentinel
        ? new LettuceConnectionFactory(sentinels())
        : new LettuceConnectionFactory(HOST, port);
  }

  @EnableRedisIndexedHttpSession
  static class SpringConfig {}

  static class SpringServer extends Server<SpringServer> {
    final FindByIndexNameSessionRepository<Session> sessions;

    @SuppressWarnings("unchecked")
    SpringServer(RedisConnectionFactory connections) {
      var context = new AnnotationConfigApplicationContext();
      context.registerBean(RedisConnectionFactory.class, () -> connections);
      context.register(SpringConfig.class);
      context.addApplicationListener(
          event -> {
            if (event instanceof AbstractSessionEvent e) {
              events.add(e.getClass().getSimpleName() + " " + e.getSessionId());
            }
          });
      context.refresh();
      sessions = context.getBean(FindByIndexNameSessionRepository.class);
    }

    @Override
    void round(String user, SpringServer other) throws Exception {
      Session session = sessions.createSession();
      String anonymous = session.getId();
      session.setAttribute("cart", "book");
      sessions.save(session);
      other.await("SessionCreatedEvent " + anonymous);

      session = other.sessions.findById(anonymous);
      String id = session.changeSessionId();
      session.setAttribute(PRINCIPAL_NAME_INDEX_NAME, user);
      other.sessions.save(session);
      expect("session from before the login", sessions.findById(anonymous), null);
      expect("cart", sessions.findById(id).getAttribute("cart"), "book");
      expect("sessions of the user", sessions.findByPrincipalName(user).keySet(), Set.of(id));

      sessions.deleteById(id);
      other.await("SessionDeletedEvent " + id);
      expect("session after the logout", other.sessions.findById(id), null);
      expect("sessions after the logout", other.sessions.findByPrincipalName(user), Map.of());

      session = sessions.createSession();
      session.setMaxInactiveInterval(Duration.ofSeconds(1));
      sessions.save(session);
      other.await("SessionExpiredEvent " + session.getId());
    }
  }

  static class RedissonServer extends Server<RedissonServer> {
    final RedissonClient client;

    RedissonServer(boolean sentinel, int port) {
      var config = new Config();
      String prefix = "redis://" + HOST + ":";
      if (sentinel) {
        var servers = config.useSentinelServers().setMasterName("mymaster");
        servers.setCheckSentinelsList(SENTINELS.size() > 1); // the control has only one
        SENTINELS.forEach(p -> servers.addSentinelAddress(prefix + p));
      } else {
        config.useSingleServer().setAddress(prefix + port);
      }
      client = Redisson.create(config);
    }

    @Override
    void round(String id, RedissonServer other) throws Exception {
      lock(id + "lock", other);
      topic(id + "topic", other);
      mapCache(id + "map", other);
    }

    void lock(String name, RedissonServer other) throws Exception {
      var lock = client.getLock(name);
      var contender = other.client.getLock(name);
      expect("tryLock", lock.tryLock(0, 600, SECONDS), true);
      expect("reentrant tryLock", lock.tryLock(0, 600, SECONDS), true);
      lock.unlock();
      var acquired = contender.lockAsync(600, SECONDS, -1); // in the name of another thread
      acquired.thenRun(() -> other.events.add(name));
      expect("tryLock of a held lock", contender.tryLock(100, MILLISECONDS), false);
      lock.unlock();
      other.await(name);
      expect("tryLock after the handover", lock.tryLock(), false);
    }

    void topic(String name, RedissonServer other) throws Exception {
      var topic = other.client.getTopic(name);
      topic.addListener(String.class, (channel, message) -> other.events.add(message));
      client.getTopic(name).publish(name);
      other.await(name);
      topic.removeAllListeners();
    }

    void mapCache(String name, RedissonServer other) throws Exception {
      var writer = client.<String, String>getMapCache(name);
      var reader = other.client.<String, String>getMapCache(name);
      EntryCreatedListener<String, String> created = e -> other.events.add("put " + e.getKey());
      EntryRemovedListener<String, String> removed = e -> other.events.add("remove " + e.getKey());
      var listeners = List.of(reader.addListener(created), reader.addListener(removed));
      writer.put(name, "value", 600, SECONDS);
      other.await("put " + name);
      expect("entry", reader.get(name), "value");
      writer.remove(name);
      other.await("remove " + name);
      expect("removed entry", reader.get(name), null);
      listeners.forEach(reader::removeListener);
    }
  }
}
