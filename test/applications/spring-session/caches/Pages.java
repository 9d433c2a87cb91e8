package caches;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.Serializable;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.ParameterizedTypeReference;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.web.bind.annotation.DeleteMapping;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/** The application of the caches' benchmarks, for Spring MVC. ../../pages.go describes its routes and environment. */
@EnableAutoConfiguration
@EnableCaching
@Import(Pages.Products.class)
@RestController
public class Pages {
  public record Product(String key, int version, List<Row> rows) implements Serializable {}

  public record Row(int id, String customer, String email, String city, String zip, String product, String sku,
      int quantity, double price, String currency, String status, String createdAt) implements Serializable {}

  public static class Products {
    private final RestClient catalog = RestClient.builder()
        .baseUrl(System.getenv("CATALOG"))
        .requestFactory(new SimpleClientHttpRequestFactory())
        .build();
    private final HttpServletRequest request;

    Products(HttpServletRequest request) {
      this.request = request;
    }

    @Cacheable(cacheNames = "products", sync = true)
    public Product getOrLoad(String key) {
      return load(key);
    }

    @Cacheable("products")
    public Product getAndPut(String key) {
      return load(key);
    }

    @CacheEvict("products")
    public void evict(String key) {}

    private Product load(String key) {
      return catalog.get()
          .uri("/?keys={key}&delay={delay}", key, request.getParameter("delay"))
          .retrieve()
          .body(new ParameterizedTypeReference<Map<String, Product>>() {})
          .get(key);
    }
  }

  private final Map<Integer, String> textsBySize = new ConcurrentHashMap<>();
  private final Products products;
  private final CacheManager caches;

  Pages(Products products, CacheManager caches) {
    this.products = products;
    this.caches = caches;
  }

  public static void main(String[] args) {
    SpringApplication.run(Pages.class, args);
  }

  /** Deserializes each value, which is the least that a cache must do if each caller gets its own object. */
  @Bean
  @ConditionalOnProperty(name = "cache", havingValue = "decode")
  static CacheManager decodingCacheManager() {
    var manager = new ConcurrentMapCacheManager();
    manager.setStoreByValue(true);
    return manager;
  }

  @GetMapping("/readyz")
  void ready() {}

  @GetMapping("/page")
  List<Integer> page(HttpServletRequest request) {
    String put = request.getParameter("put");
    Function<String, Product> read = put == null ? products::getOrLoad : products::getAndPut;
    var versions = List.of(request.getParameter("keys").split(",")).stream().map(read).map(Product::version).toList();
    String invalidated = request.getParameter("invalidate");
    if (invalidated != null) {
      products.evict(invalidated);
    }
    return versions;
  }

  @DeleteMapping("/page")
  void invalidate(@RequestParam("key") String key) {
    products.evict(key);
  }

  @PostMapping("/call")
  int call(@RequestParam Map<String, String> query) {
    Cache cache = caches.getCache("products");
    String value = textsBySize.computeIfAbsent(Integer.valueOf(query.get("size")), Pages::randomText);
    int count = Integer.parseInt(query.get("count"));
    var result = new AtomicInteger();
    for (int i = 0; i < count; i++) {
      String key = query.get("prefix") + i;
      switch (query.get("op")) {
        case "get" -> result.addAndGet(cache.get(key) == null ? 0 : 1);
        case "load" -> cache.get(key, () -> {
          result.incrementAndGet();
          return value;
        });
        case "set" -> cache.put(key, value);
        case "delete", "invalidate" -> cache.evict(key);
        default -> {}
      }
    }
    return result.get();
  }

  @PostMapping("/session")
  int createSession(HttpSession session) {
    for (int i = 0; i < 20; i++) {
      session.setAttribute("a" + i, randomText(100));
    }
    session.setAttribute("counter", 0);
    return 0;
  }

  @RequestMapping("/session")
  int useSession(HttpServletRequest request) {
    HttpSession session = request.getSession(false);
    int counter = (Integer) session.getAttribute("counter");
    if (request.getMethod().equals("PUT")) {
      counter++;
      session.setAttribute("counter", counter);
    }
    return counter;
  }

  @RequestMapping("/session/page")
  List<Integer> sessionPage(HttpServletRequest request) {
    useSession(request);
    return page(request);
  }

  /** Does to the session what Spring Security's login does. */
  @PostMapping("/user")
  void login(HttpServletRequest request) {
    request.changeSessionId();
    request.getSession().setAttribute("user", request.getParameter("name"));
  }

  @DeleteMapping("/user")
  void logout(HttpServletRequest request) {
    request.getSession(false).invalidate();
  }

  private static String randomText(int length) {
    var bytes = new byte[length];
    ThreadLocalRandom.current().nextBytes(bytes);
    return HexFormat.of().formatHex(bytes).substring(0, length);
  }
}
