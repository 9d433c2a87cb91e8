package klatch.spring.cache;

import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import java.io.IOException;
import klatch.cache.SessionHook;
import klatch.client.CacheHook;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication.Type;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/** Gives each web request a {@link Caller}, so that one check covers all of its reads. The filters call no node. */
final class RequestFilters {
    private RequestFilters() {}

    @ConditionalOnWebApplication(type = Type.SERVLET)
    @Order(Ordered.HIGHEST_PRECEDENCE)
    static class Servlets implements Filter {
        private final Callers callers;

        Servlets(Callers callers) {
            this.callers = callers;
        }

        @Override
        public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain)
                throws IOException, ServletException {
            Object hook = request.getAttribute(CacheHook.ATTRIBUTE); // Tomcat's manager has read the session by now
            if (!(hook instanceof SessionHook)) {
                hook = new SessionHook(callers.caches);
                request.setAttribute(CacheHook.ATTRIBUTE, hook);
            }
            var caller = new Caller(((SessionHook) hook).request);
            Caller previous = callers.swap(caller);
            try {
                chain.doFilter(request, response);
            } finally {
                caller.end();
                callers.swap(previous);
            }
        }
    }

    @ConditionalOnWebApplication(type = Type.REACTIVE)
    @Order(Ordered.HIGHEST_PRECEDENCE)
    static class WebFlux implements WebFilter {
        private final Callers callers;

        WebFlux(Callers callers) {
            this.callers = callers;
        }

        @Override
        public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
            if ("websocket".equalsIgnoreCase(exchange.getRequest().getHeaders().getUpgrade())) {
                return chain.filter(exchange); // a WebSocket's messages are not one request, so each read checks
            }
            var hook = new SessionHook(callers.caches);
            exchange.getAttributes().put(CacheHook.ATTRIBUTE, hook);
            var caller = new Caller(hook.request);
            return chain.filter(exchange)
                    .doFinally(signal -> caller.end())
                    .contextWrite(context -> context.put(Caller.class, caller));
        }
    }
}
