package klatch.spring.session;

import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.ListenerQueue;
import klatch.common.Revision;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.event.GenericApplicationListenerAdapter;
import org.springframework.context.support.AbstractApplicationContext;
import org.springframework.core.ResolvableType;
import org.springframework.session.Session;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionDestroyedEvent;
import org.springframework.session.events.SessionExpiredEvent;

/**
 * Publishes Spring Session's events, each on one server. The server that creates or deletes a session publishes the
 * event itself. A session that expires or is revoked goes into a {@link ListenerQueue} in the cluster, which all
 * servers poll.
 */
final class Events {
    private static final int POLL_SECONDS = 2;

    private final Sessions sessions;
    private final AbstractApplicationContext context;
    private volatile boolean wanted;

    Events(Sessions sessions, AbstractApplicationContext context) {
        this.sessions = sessions;
        this.context = context;
    }

    /**
     * Reports whether the application has a listener for ended sessions. If it has none, the cluster need not put them
     * into the {@link ListenerQueue}. Queueing costs several writes per session.
     */
    boolean areWanted() {
        return wanted;
    }

    /**
     * Finds out whether the application has listeners for ended sessions, starts polling the {@link ListenerQueue}, and
     * returns the polling task. This method runs when the application context starts, so Spring has already created all
     * listeners.
     */
    Future<?> start() {
        Stream<ApplicationListener<?>> beans = context.getBeansOfType(ApplicationListener.class).values().stream()
                .map(bean -> (ApplicationListener<?>) bean);
        wanted =
                Stream.concat(beans, context.getApplicationListeners().stream()).anyMatch(Events::awaitsEnds)
                        || hasTypedBean();
        return sessions.timers.scheduleWithFixedDelay(this::poll, POLL_SECONDS, POLL_SECONDS, TimeUnit.SECONDS);
    }

    /**
     * Reports whether a listener is for deleted or expired sessions. A listener for all events does not count, because
     * Spring has such listeners in every application.
     */
    private static boolean awaitsEnds(ApplicationListener<?> listener) {
        var adapter = new GenericApplicationListenerAdapter(listener);
        return !adapter.supportsEventType(ApplicationEvent.class)
                && (adapter.supportsEventType(SessionDeletedEvent.class)
                        || adapter.supportsEventType(SessionExpiredEvent.class));
    }

    /**
     * Reports whether a bean is declared with a type such as {@code ApplicationListener<SessionDeletedEvent>}. This
     * check finds the listeners that are lambdas. A lambda's object does not reveal its type of event, so
     * {@link #awaitsEnds}, which examines the object, misses such a listener.
     */
    private boolean hasTypedBean() {
        return Stream.of(
                        AbstractSessionEvent.class,
                        SessionDestroyedEvent.class,
                        SessionDeletedEvent.class,
                        SessionExpiredEvent.class)
                .map(event -> ResolvableType.forClassWithGenerics(ApplicationListener.class, event))
                .anyMatch(type -> context.getBeanNamesForType(type).length > 0);
    }

    private void poll() {
        try {
            boolean more = wanted;
            while (more && sessions.isRunning()) {
                more = claim(Map.of()).get("more").equals(true);
            }
        } catch (KlatchException e) {
            sessions.engine.report(e);
        } catch (RuntimeException | Error e) {
            // An exception that escaped would end the polling for good, without a log entry.
            Sessions.log(Level.ERROR, "klatch: cannot publish the events of ended sessions", e);
        }
    }

    /**
     * Claims ended sessions from the {@link ListenerQueue}, publishes an event for each, and returns the node's reply.
     */
    Map<String, Object> claim(Map<String, Object> body) {
        Map<String, Object> batch = sessions.engine.queue.claim(body);
        ListenerQueue.claimsOf(batch).forEach(claim -> {
            var last = new Revision(Reply.object(claim.get("session")), null);
            KlatchSession session = sessions.listed(last);
            session.stored.ended = true;
            publish(
                    hasTimedOut(last)
                            ? new SessionExpiredEvent(sessions, session)
                            : new SessionDeletedEvent(sessions, session));
            sessions.engine.queue.acknowledge((String) claim.get("receipt"));
        });
        return batch;
    }

    /**
     * Reports whether an ended session has expired, rather than been deleted. The node does not say why a session has
     * ended, so this method checks whether the idle timeout has passed since the last access.
     */
    private static boolean hasTimedOut(Revision last) {
        long timeout = TimeUnit.SECONDS.toMillis(last.number("idleSeconds"));
        return timeout > 0 && System.currentTimeMillis() - last.time("lastAccess") >= timeout;
    }

    void created(KlatchSession session) {
        publish(new SessionCreatedEvent(sessions, session));
    }

    /**
     * Publishes that this server has deleted a session.
     *
     * <p>The node may also have put the session into the {@link ListenerQueue}, from which another server would publish
     * the deletion again. In that case, the node's reply to the deletion has a token, the "receipt", with which this
     * method takes the session off that queue. The receipt is null if the session was not queued.
     */
    void deleted(KlatchSession session, String receipt) {
        publish(new SessionDeletedEvent(sessions, session));
        if (receipt != null) {
            sessions.engine.queue.acknowledge(receipt);
        }
    }

    private void publish(AbstractSessionEvent event) {
        try {
            context.publishEvent(event);
        } catch (RuntimeException e) {
            Session session = event.getSession();
            Sessions.log(Level.ERROR, "klatch: a listener failed for " + session, e);
        }
    }
}
