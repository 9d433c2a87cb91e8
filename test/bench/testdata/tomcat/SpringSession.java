import com.hazelcast.config.Config;
import com.hazelcast.config.NetworkConfig;
import com.hazelcast.config.SerializerConfig;
import com.hazelcast.core.Hazelcast;
import java.util.List;
import org.apache.catalina.Context;
import org.apache.catalina.Lifecycle;
import org.apache.catalina.LifecycleEvent;
import org.apache.catalina.LifecycleListener;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.MapSession;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import org.springframework.session.hazelcast.HazelcastIndexedSessionRepository;
import org.springframework.session.hazelcast.HazelcastSessionSerializer;
import org.springframework.session.web.http.CookieHttpSessionIdResolver;
import org.springframework.session.web.http.DefaultCookieSerializer;
import org.springframework.session.web.http.SessionRepositoryFilter;

/** Adds Spring Session to a context of Tomcat, with the default save and flush modes. */
public class SpringSession implements LifecycleListener {
  private final DefaultCookieSerializer cookie = new DefaultCookieSerializer();
  private String mode = "non-sticky";
  private SessionRepository<?> repository;

  /** Appends a route to the cookie, unless it is empty. This must be the first attribute. */
  public void setRoute(String route) {
    if (!route.isEmpty()) {
      mode = "sticky";
      cookie.setJvmRoute(route);
    }
  }

  /** Keeps the sessions in the Redis server on a local port. */
  public void setRedis(int port) {
    var connections = new LettuceConnectionFactory("127.0.0.1", port);
    connections.start();
    var template = new RedisTemplate<String, Object>();
    template.setConnectionFactory(connections);
    template.setKeySerializer(RedisSerializer.string());
    template.setHashKeySerializer(RedisSerializer.string());
    template.afterPropertiesSet();
    repository = new RedisSessionRepository(template);
  }

  /** Embeds a member of Hazelcast, given its own port and that of its peer. */
  public void setHazelcast(String ports) {
    String[] members = ports.split(",");
    Config config = new Config("sessions");
    config.setProperty("hazelcast.phone.home.enabled", "false");
    config.setProperty("hazelcast.socket.bind.any", "false");
    config.setProperty("hazelcast.initial.min.cluster.size", "2");
    NetworkConfig network = config.getNetworkConfig();
    network.setPort(Integer.parseInt(members[0])).setPortAutoIncrement(false);
    network.getInterfaces().setEnabled(true).addInterface("127.0.0.1");
    var peers = List.of("127.0.0.1:" + members[1]);
    network.getJoin().getTcpIpConfig().setEnabled(true).setMembers(peers);
    // Spring Session recommends this serializer for speed.
    var serializer = new SerializerConfig();
    serializer.setImplementation(new HazelcastSessionSerializer()).setTypeClass(MapSession.class);
    config.getSerializationConfig().addSerializerConfig(serializer);

    var sessions =
        new HazelcastIndexedSessionRepository(Hazelcast.getOrCreateHazelcastInstance(config));
    sessions.setSessionMapName(mode);
    sessions.afterPropertiesSet();
    repository = sessions;
  }

  @Override
  public void lifecycleEvent(LifecycleEvent event) {
    if (!event.getType().equals(Lifecycle.BEFORE_START_EVENT)) {
      return;
    }
    cookie.setCookieName("JSESSIONID");
    cookie.setUseBase64Encoding(false); // Apache must see the route
    var resolver = new CookieHttpSessionIdResolver();
    resolver.setCookieSerializer(cookie);
    var filter = new SessionRepositoryFilter<>(repository);
    filter.setHttpSessionIdResolver(resolver);
    Context context = (Context) event.getLifecycle();
    context.addServletContainerInitializer(
        (classes, servlets) ->
            servlets
                .addFilter("sessions", filter)
                .addMappingForUrlPatterns(null, false, "/app", "/page/*"),
        null);
  }
}
