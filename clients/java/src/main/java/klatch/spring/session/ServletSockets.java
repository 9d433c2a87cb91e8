package klatch.spring.session;

import jakarta.servlet.http.HttpServletRequest;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.web.servlet.HandlerExecutionChain;
import org.springframework.web.socket.CloseStatus;
import org.springframework.web.socket.WebSocketHandler;
import org.springframework.web.socket.WebSocketSession;
import org.springframework.web.socket.handler.WebSocketHandlerDecorator;
import org.springframework.web.socket.server.support.WebSocketHandlerMapping;
import org.springframework.web.socket.server.support.WebSocketHttpRequestHandler;
import org.springframework.web.socket.sockjs.support.SockJsHttpRequestHandler;

/**
 * Reports Spring MVC's WebSockets to {@link WebSockets}: those of plain handlers, STOMP and SockJS. Spring has no
 * common hook for them, but all their handshakes are routed by a WebSocketHandlerMapping. So this class wraps those
 * beans.
 */
final class ServletSockets implements BeanPostProcessor {
    private final ObjectProvider<Sessions> sessions;

    ServletSockets(ObjectProvider<Sessions> sessions) {
        this.sessions = sessions;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof WebSocketHandlerMapping)) {
            return bean;
        }
        var proxy = new ProxyFactory(bean);
        proxy.addAdvice((MethodInterceptor) call -> {
            Object result = call.proceed();
            return result instanceof HandlerExecutionChain
                    ? watch((HandlerExecutionChain) result, (HttpServletRequest) call.getArguments()[0])
                    : result;
        });
        return proxy.getProxy();
    }

    private HandlerExecutionChain watch(HandlerExecutionChain chain, HttpServletRequest request) {
        Object handler = chain.getHandler();
        if (handler instanceof WebSocketHttpRequestHandler) {
            var plain = (WebSocketHttpRequestHandler) handler;
            var watched = new WebSocketHttpRequestHandler(
                    new Watcher(plain.getWebSocketHandler(), request), plain.getHandshakeHandler());
            watched.setHandshakeInterceptors(plain.getHandshakeInterceptors());
            return new HandlerExecutionChain(watched, chain.getInterceptorList());
        }
        if (handler instanceof SockJsHttpRequestHandler) {
            var sockJs = (SockJsHttpRequestHandler) handler;
            var watched = new SockJsHttpRequestHandler(
                    sockJs.getSockJsService(), new Watcher(sockJs.getWebSocketHandler(), request));
            return new HandlerExecutionChain(watched, chain.getInterceptorList());
        }
        return chain;
    }

    /** The handler of one socket. */
    private final class Watcher extends WebSocketHandlerDecorator {
        /** The handshake, until the socket is open. A socket may last for hours, and must not keep it in memory. */
        private volatile Visit visit;

        private volatile WebSockets.Socket socket;

        Watcher(WebSocketHandler handler, HttpServletRequest handshake) {
            super(handler);
            visit = (Visit) handshake.getAttribute(SessionFilter.VISIT);
        }

        @Override
        public void afterConnectionEstablished(WebSocketSession opened) throws Exception {
            socket = () -> opened.close(CloseStatus.POLICY_VIOLATION);
            sessions.getObject().sockets.add(socket, visit == null ? null : visit.session, opened.getPrincipal());
            visit = null;
            super.afterConnectionEstablished(opened);
        }

        @Override
        public void afterConnectionClosed(WebSocketSession closed, CloseStatus status) throws Exception {
            if (socket != null) {
                sessions.getObject().sockets.remove(socket);
            }
            super.afterConnectionClosed(closed, status);
        }
    }
}
