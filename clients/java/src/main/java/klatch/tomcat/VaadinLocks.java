package klatch.tomcat;

import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import klatch.client.KlatchException;

/**
 * The locks of the VaadinSessions that one thread is serializing.
 *
 * <p>Vaadin marks a message as processed before it runs the listeners, and writes responses outside its lock. One tab's
 * save could thus store only the mark of another tab's click. After a crash, the next server would drop the repeated
 * click as a duplicate.
 */
final class VaadinLocks implements AutoCloseable {
    /** Only the application can load this class. */
    private static final String SESSION_CLASS = "com.vaadin.flow.server.VaadinSession";
    /** The wait has a bound because the holder may be waiting for this very request. */
    private static final int WAIT_SECONDS = 5;

    private final Map<Object, Lock> held = new IdentityHashMap<>(1);
    private final KlatchManager manager;

    VaadinLocks(KlatchManager manager) {
        this.manager = manager;
    }

    static boolean isSession(Object value) {
        return value != null && sessionClass(value.getClass()) != null;
    }

    /** Locks the VaadinSession in the named attribute. If the wait times out, it only warns. */
    void acquire(String name, Object session) {
        var lock = (Lock) call(session, "getLockInstance"); // null until Vaadin uses a deserialized session
        if (lock == null || held.containsKey(session)) {
            return;
        }
        try {
            // The first form also works in an interrupted thread.
            if (lock.tryLock() || lock.tryLock(WAIT_SECONDS, TimeUnit.SECONDS)) {
                held.put(session, lock);
            } else {
                manager.warnings.stillLocked(name);
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    boolean holdsAny() {
        return !held.isEmpty();
    }

    @Override
    public void close() {
        held.values().forEach(Lock::unlock);
        held.forEach(this::runQueuedTasks);
    }

    /**
     * UI.access leaves its task to the lock's holder, whose VaadinSession.unlock runs it. That method also changes a
     * timestamp in the session, so calling it every time would cause needless saves. The tasks' changes and failures
     * are those of a background thread, and not of this request.
     */
    private void runQueuedTasks(Object session, Lock lock) {
        Exchange exchange = Exchange.current();
        Exchange.setCurrent(null);
        try {
            if (!((Collection<?>) call(session, "getPendingAccessQueue")).isEmpty() && lock.tryLock()) {
                call(session, "unlock");
            }
        } catch (KlatchException e) {
            manager.report(e);
        } finally {
            Exchange.setCurrent(exchange);
        }
    }

    private static Object call(Object session, String method) {
        try {
            return sessionClass(session.getClass()).getMethod(method).invoke(session); // a subclass may be private
        } catch (ReflectiveOperationException e) {
            throw new KlatchException(500, "VaadinSession." + method + " has failed", e);
        }
    }

    private static Class<?> sessionClass(Class<?> type) {
        return type == null || type.getName().equals(SESSION_CLASS) ? type : sessionClass(type.getSuperclass());
    }
}
