package application;

import java.util.concurrent.Callable;
import klatch.spring.session.ReactiveSessionLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

/**
 * The application for WebFlux. It runs the servlets' handlers, which block, on threads of their
 * own. All responses start on one thread, so a save that blocked would also hold up /style.css.
 */
@EnableAutoConfiguration
@Import(ReactiveSecurity.class)
@RestController
public class WebFluxApplication {
  private final Scheduler handlers = Schedulers.newBoundedElastic(200, 1000, "handler");

  public static void main(String[] args) {
    SpringApplication.run(WebFluxApplication.class, args);
  }

  @GetMapping({"/readyz", "/style.css"})
  Mono<Void> ready() {
    return Mono.<Void>empty().publishOn(Schedulers.single());
  }

  @RequestMapping({"/app", "/list", "/object", "/remote/**", "/renew"})
  Mono<Void> serve(ServerWebExchange exchange) {
    return handle(exchange).flatMap(result -> respond(exchange, result));
  }

  @RequestMapping("/locked/*")
  Mono<Void> serveLocked(ServerWebExchange exchange) {
    return ReactiveSessionLock.call(exchange, () -> handle(exchange))
        .flatMap(result -> respond(exchange, result));
  }

  private Mono<MockHttpServletResponse> handle(ServerWebExchange exchange) {
    return exchange.getSession().flatMap(session -> offload(() -> handle(exchange, session)));
  }

  private MockHttpServletResponse handle(ServerWebExchange exchange, WebSession session)
      throws Exception {
    var request = new WebSessionRequest(exchange, session);
    request.removeParameter("stream"); // see respond
    var response =
        new MockHttpServletResponse() {
          @Override
          public void flushBuffer() {
            session.save().block();
          }
        };
    switch (request.getRequestURI().replaceFirst("^/remote/.*", "/remote")) {
      case "/remote", "/locked/remote" ->
          new Remote(request, response) {
            @Override
            Object locked(Callable<Object> block) {
              return ReactiveSessionLock.call(exchange, () -> offload(block)).block();
            }

            @Override
            void bind(String user) {
              request.login(user, "secret");
            }
          }.serve();
      case "/renew" -> {
        String user = request.getRemoteUser();
        new Exchange(request, response).renewSession();
        request.login(user, "secret");
      }
      default -> new Exchange(request, response).serve();
    }
    return response;
  }

  private Mono<Void> respond(ServerWebExchange exchange, MockHttpServletResponse result) {
    ServerHttpResponse response = exchange.getResponse();
    response.setRawStatusCode(result.getStatus());
    result.getHeaderNames().forEach(n -> response.getHeaders().set(n, result.getHeader(n)));
    byte[] body = result.getContentAsByteArray();
    String gate = exchange.getRequest().getQueryParams().getFirst("stream");
    if (gate == null) {
      return response.writeWith(Mono.just(response.bufferFactory().wrap(body)));
    }
    Mono<byte[]> rest =
        offload(
            () -> {
              Exchange.pass(gate);
              return body;
            });
    Flux<byte[]> chunks = Mono.just(new byte[] {' '}).concatWith(rest);
    return response.writeAndFlushWith(chunks.map(response.bufferFactory()::wrap).map(Mono::just));
  }

  private <T> Mono<T> offload(Callable<T> blocking) {
    return Mono.fromCallable(blocking).subscribeOn(handlers).publishOn(Schedulers.single());
  }
}
