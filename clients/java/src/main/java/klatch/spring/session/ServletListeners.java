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
 * Passes Spring Session's events on to the application's HttpSessionListener beans. If the application has no such
 * beans, this class accepts no type of event. In that case, {@link Events} does not count this class as a listener, so
 * the cluster is spared the work of queueing ended sessions for it.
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
