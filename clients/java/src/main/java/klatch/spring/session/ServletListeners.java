package klatch.spring.session;

import jakarta.servlet.ServletContext;
import jakarta.servlet.http.HttpSessionListener;
import java.util.List;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.event.SmartApplicationListener;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.web.http.SessionEventHttpSessionListenerAdapter;
import org.springframework.web.context.ServletContextAware;

/**
 * Passes Spring Session's events on to the application's HttpSessionListener beans. If there are no such beans, this
 * class reports that it supports no event type. Otherwise {@link Events} would take it for a session listener, and make
 * the cluster queue every ended session for nothing.
 */
final class ServletListeners implements SmartApplicationListener, ServletContextAware {
    private final SessionEventHttpSessionListenerAdapter adapter;
    private final boolean hasListeners;

    ServletListeners(List<HttpSessionListener> listeners) {
        adapter = new SessionEventHttpSessionListenerAdapter(listeners);
        hasListeners = !listeners.isEmpty();
    }

    @Override
    public void setServletContext(ServletContext container) {
        adapter.setServletContext(container);
    }

    @Override
    public boolean supportsEventType(Class<? extends ApplicationEvent> type) {
        return hasListeners && AbstractSessionEvent.class.isAssignableFrom(type);
    }

    @Override
    public void onApplicationEvent(ApplicationEvent event) {
        adapter.onApplicationEvent((AbstractSessionEvent) event);
    }
}
