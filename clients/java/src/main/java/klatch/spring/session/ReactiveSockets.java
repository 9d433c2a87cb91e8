package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.lang.reflect.Modifier;
import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.web.reactive.socket.CloseStatus;
import org.springframework.web.reactive.socket.WebSocketHandler;
import org.springframework.web.reactive.socket.WebSocketSession;
import org.springframework.web.reactive.socket.server.WebSocketService;
import org.springframework.web.reactive.socket.server.support.WebSocketHandlerAdapter;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Mono;

/**
 * Reports WebFlux's WebSockets to {@link WebSockets}. It wraps the beans that are given a handshake and its handler:
 * WebFlux's WebSocketHandlerAdapter, and the WebSocketService of Spring Cloud Gateway.
 */
final class ReactiveSockets implements BeanPostProcessor {
    private final ObjectProvider<Sessions> sessions;

    ReactiveSockets(ObjectProvider<Sessions> sessions) {
        this.sessions = sessions;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof WebSocketHandlerAdapter || bean instanceof WebSocketService)) {
            return bean;
        }
        var proxy = new ProxyFactory(bean);
        proxy.setProxyTargetClass(!Modifier.isFinal(bean.getClass().getModifiers()));
        proxy.addAdvice((MethodInterceptor) call -> {
            Object[] arguments = call.getArguments();
            if (arguments.length == 2
                    && arguments[0] instanceof ServerWebExchange
                    && arguments[1] instanceof WebSocketHandler) {
                Visit visit = ((ServerWebExchange) arguments[0]).getAttribute(ReactiveVisit.ATTRIBUTE);
                arguments[1] = new Watcher((WebSocketHandler) arguments[1], visit);
            }
            return call.proceed();
        });
        return proxy.getProxy();
    }

    /** The handler of one socket. */
    private final class Watcher implements WebSocketHandler {
        private final WebSocketHandler handler;
        private final Visit visit;

        Watcher(WebSocketHandler handler, Visit visit) {
            this.handler = handler;
            this.visit = visit;
        }

        @Override
        public List<String> getSubProtocols() {
            return handler.getSubProtocols();
        }

        @Override
        public Mono<Void> handle(WebSocketSession opened) {
            WebSockets.Socket socket = () -> opened.close(CloseStatus.POLICY_VIOLATION)
                    .subscribe(null, e -> Sessions.log(Level.DEBUG, "klatch: cannot close a WebSocket", e));
            sessions.getObject().sockets.add(socket, visit == null ? null : visit.session, null);
            return Mono.defer(() -> handler.handle(opened))
                    .doFinally(signal -> sessions.getObject().sockets.remove(socket));
        }
    }
}
