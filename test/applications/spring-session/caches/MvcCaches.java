package caches;

import caches.Commands.Command;
import jakarta.servlet.http.HttpSession;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.function.Supplier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.Import;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.bind.annotation.SessionAttribute;

/** The handlers below /cache, on Spring MVC. */
@EnableAutoConfiguration
@EnableCaching
@Import(MvcCaches.Cached.class)
@RestController
public class MvcCaches {
  /** One cache has a load function, and the other gets and then puts. */
  public static class Cached {
    @Cacheable(cacheNames = "products", key = "#p0", sync = true)
    public Object product(String key, Supplier<Object> load) {
      return load.get();
    }

    @Cacheable(cacheNames = "pages", key = "#p0")
    public Object page(String key, Supplier<Object> load) {
      return load.get();
    }
  }

  private final Executor evictors = Executors.newFixedThreadPool(16);
  private final Cached cached;
  private final CacheManager caches;

  MvcCaches(Cached cached, CacheManager caches) {
    this.cached = cached;
    this.caches = caches;
  }

  public static void main(String[] args) {
    SpringApplication.run(MvcCaches.class, args);
  }

  @GetMapping("/readyz")
  void ready() {}

  @PostMapping("/app")
  @ResponseStatus(HttpStatus.CREATED)
  void createSession(HttpSession session) {
    session.setAttribute("created", 0);
  }

  /** Fails without that session. */
  @GetMapping("/app")
  void requireSession(@SessionAttribute("created") Integer created) {}

  @GetMapping("/cache/request")
  void request(@RequestParam("id") String id, @SessionAttribute(name = "created", required = false) Integer created) {
    runCommands(id, Map.of());
  }

  @GetMapping("/cache/job")
  void job(@RequestParam("id") String id) {
    CompletableFuture.runAsync(() -> request(id, null), task -> new Thread(task).start()).join();
  }

  /** Posts a message, and runs commands until the end of the handler or of the load function. */
  private Map<String, Object> runCommands(String id, Map<String, ?> message) {
    Command command = Commands.post(id, message).join();
    if (command.op().equals("return")) {
      return command.values();
    }
    if (command.op().equals("throw")) {
      throw new IllegalStateException(command.args().get(0));
    }
    try {
      message = Map.of("values", run(command));
    } catch (RuntimeException e) {
      message = Map.of("error", e.toString());
    }
    return runCommands(command.id(), message);
  }

  private Map<String, Object> run(Command command) {
    var cache = caches.getCache(command.cache());
    var values = new HashMap<String, Object>();
    switch (command.op()) {
      case "get", "getMany" -> command.args().forEach(key -> values.put(key, read(command, key)));
      case "invalidate" -> {
        try {
          evictEach(cache, command.keys(false));
        } finally {
          evictEach(cache, command.keys(true));
        }
      }
      case "invalidateAll" -> cache.clear();
      default -> values.putAll(Commands.runOnKey(cache, command));
    }
    return values;
  }

  /** Evicts in parallel, so that the nodes can store many evictions together, and one that fails skips no other. */
  private void evictEach(Cache cache, List<String> keys) {
    if (keys.size() == 1) { // on another thread, it would not count as this request's, and would drop its next put
      cache.evict(keys.get(0));
      return;
    }
    var evictions = keys.stream().map(key -> CompletableFuture.runAsync(() -> cache.evict(key), evictors));
    CompletableFuture.allOf(evictions.toArray(CompletableFuture[]::new)).join();
  }

  private Object read(Command command, String key) {
    Supplier<Object> load = () -> runCommands(command.id(), Map.of("load", List.of(key))).get(key);
    return command.cache().equals("products") ? cached.product(key, load) : cached.page(key, load);
  }
}
