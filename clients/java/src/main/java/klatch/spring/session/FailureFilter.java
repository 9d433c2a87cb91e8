package klatch.spring.session;

import java.util.ArrayList;
import java.util.List;
import org.reactivestreams.Publisher;
import org.springframework.core.Ordered;
import org.springframework.core.io.buffer.DataBuffer;
import org.springframework.http.HttpHeaders;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.http.server.reactive.ServerHttpResponseDecorator;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebFilterChain;
import reactor.core.publisher.Mono;

/**
 * Responds with 409, 500 or 503 if a WebFlux request's session cannot be loaded or saved. This filter also puts the
 * request's {@link Visit} into the Reactor context. The repository reads it there, to learn which request is calling.
 */
final class FailureFilter implements WebFilter, Ordered {
    private final SessionManager manager;

    FailureFilter(SessionManager manager) {
        this.manager = manager;
    }

    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    @Override
    public Mono<Void> filter(ServerWebExchange exchange, WebFilterChain chain) {
        ReactiveVisit visit = manager.visitOf(exchange);
        var response = new Response(exchange.getResponse(), visit);
        return chain.filter(exchange.mutate().response(response).build())
                // If the handler has written no body, the response is not committed yet. Commit it here, because the
                // commit saves the session. If WebFlux committed the response after this filter had ended, the filter
                // could not turn a failed save into an error response.
                .then(Mono.defer(response::setComplete))
                .onErrorResume(error -> respond(exchange.getResponse(), visit, error))
                .doOnSuccess(nothing -> visit.finish())
                .doOnCancel(visit::canceled)
                .contextWrite(context -> context.put(Visit.class, visit));
    }

    private static Mono<Void> respond(ServerHttpResponse response, ReactiveVisit visit, Throwable error) {
        visit.failIfCausedByKlatch(error);
        if (visit.failure == null && !response.isCommitted()) {
            // WebFlux commits its error page after this filter, and saves the session then.
            response.beforeCommit(() -> Mono.fromRunnable(visit::finish));
            return Mono.error(error);
        }
        visit.finish();
        if (response.isCommitted()) {
            return Mono.error(error);
        }
        visit.responding = true;
        response.getCookies().clear();
        clear(response.getHeaders());
        response.setRawStatusCode(visit.failure.getStatus());
        response.getHeaders().setContentLength(0);
        if (visit.failure.getStatus() == 503) {
            response.getHeaders().set("Retry-After", "1");
        }
        // Send no body. A failed save has already aborted one commit of this response. After that, WebFlux can write a
        // body only on Netty.
        return response.setComplete();
    }

    /**
     * Empties all headers, by giving each an empty list of values. The obvious methods do not work everywhere:
     * HttpHeaders.clear fails with Spring 6 on Tomcat 11, and HttpHeaders.remove has another signature since Spring 7.
     */
    private static void clear(HttpHeaders headers) {
        var names = new ArrayList<String>();
        headers.forEach((name, values) -> names.add(name));
        names.forEach(name -> headers.put(name, List.of()));
    }

    /**
     * The response that the application gets. Once loading or saving the session has failed, this response refuses to
     * be sent, so that an exception handler cannot turn klatch's 409 or 503 into another status.
     */
    private static final class Response extends ServerHttpResponseDecorator {
        private final Visit visit;

        Response(ServerHttpResponse response, Visit visit) {
            super(response);
            this.visit = visit;
        }

        @Override
        public Mono<Void> writeWith(Publisher<? extends DataBuffer> body) {
            return visit.failure == null
                    ? ReactiveStream.write(this, visit, body, super::writeWith)
                    : Mono.error(visit.failure);
        }

        @Override
        public Mono<Void> writeAndFlushWith(Publisher<? extends Publisher<? extends DataBuffer>> body) {
            return ReactiveStream.write(this, visit, body, super::writeAndFlushWith);
        }

        @Override
        public Mono<Void> setComplete() {
            return visit.failure == null ? super.setComplete() : Mono.error(visit.failure);
        }
    }
}
