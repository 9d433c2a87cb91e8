package caches;

import caches.Commands.Command;
import java.util.List;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.Caching;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.Import;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.bind.annotation.SessionAttribute;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Does what {@link MvcCaches} does, on WebFlux. */
@EnableAutoConfiguration
@EnableCaching
@Import(WebFluxCaches.Cached.class)
@RestController
public class WebFluxCaches {
  public static class Cached {
    @Cacheable(cacheNames = "products", key = "#p0", sync = true)
    public Mono<Object> product(String key, Mono<Object> load) {
      return load;
    }

    @Cacheable(cacheNames = "pages", key = "#p0")
    public Mono<Object> page(String key, Mono<Object> load) {
      return load;
    }

    @Caching(evict = {
      @CacheEvict(cacheNames = "products", key = "#p1", condition = "#p0 == 'products'"),
      @CacheEvict(cacheNames = "pages", key = "#p1", condition = "#p0 == 'pages'")
    })
    public Mono<Void> evict(String cache, String key) {
      return Mono.empty();
    }

    @Caching(evict = {
      @CacheEvict(cacheNames = "products", allEntries = true, condition = "#p0 == 'products'"),
      @CacheEvict(cacheNames = "pages", allEntries = true, condition = "#p0 == 'pages'")
    })
    public Mono<Void> clear(String cache) {
      return Mono.empty();
    }
  }

  private final Cached cached;
  private final CacheManager caches;

  WebFluxCaches(Cached cached, CacheManager caches) {
    this.cached = cached;
    this.caches = caches;
  }

  public static void main(String[] args) {
    SpringApplication.run(WebFluxCaches.class, args);
  }

  @GetMapping("/readyz")
  void ready() {}

  @PostMapping("/app")
  @ResponseStatus(HttpStatus.CREATED)
  void createSession(WebSession session) {
    session.getAttributes().put("created", 0);
  }

  @GetMapping("/cache/request")
  Mono<Void> request(
      @RequestParam("id") String id, @SessionAttribute(name = "created", required = false) Integer created) {
    return runCommands(id, Map.of()).then();
  }

  @GetMapping("/cache/job")
  Mono<Void> job(@RequestParam("id") String id) {
    return Mono.fromFuture(request(id, null).toFuture()); // its own subscription, without the request's context
  }

  private Mono<Map<String, Object>> runCommands(String id, Map<String, ?> message) {
    return Mono.fromFuture(() -> Commands.post(id, message)).flatMap(command -> switch (command.op()) {
      case "return" -> Mono.justOrEmpty(command.values());
      case "throw" -> Mono.error(new IllegalStateException(command.args().get(0)));
      default -> run(command)
          .<Map<String, ?>>map(values -> Map.of("values", values))
          .defaultIfEmpty(Map.of())
          .onErrorResume(e -> Mono.just(Map.of("error", e.toString())))
          .flatMap(result -> runCommands(command.id(), result));
    });
  }

  private Mono<?> run(Command command) {
    return switch (command.op()) {
      case "get", "getMany" -> Flux.fromIterable(command.args())
          .concatMap(key -> read(command, key).map(value -> Map.entry(key, value)))
          .collectMap(Map.Entry::getKey, Map.Entry::getValue);
      case "invalidate" -> Flux.concatDelayError(evictEach(command, false), evictEach(command, true)).then();
      case "invalidateAll" -> cached.clear(command.cache());
      default -> Mono.fromCallable(() -> Commands.runOnKey(caches.getCache(command.cache()), command))
          .subscribeOn(Schedulers.boundedElastic());
    };
  }

  private Mono<Void> evictEach(Command command, boolean translations) {
    return Mono.defer(() -> Mono.whenDelayError(
        command.keys(translations).stream().map(key -> cached.evict(command.cache(), key)).toList()));
  }

  private Mono<Object> read(Command command, String key) {
    Mono<Object> load = runCommands(command.id(), Map.of("load", List.of(key))).map(values -> values.get(key));
    return command.cache().equals("products") ? cached.product(key, load) : cached.page(key, load);
  }
}
