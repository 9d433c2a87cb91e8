package klatch.manager;

import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import klatch.client.KlatchException;

/**
 * Holds Vaadin's own locks on the VaadinSessions that one thread is serializing.
 *
 * <p>Without these locks, one tab's request could save the session while Vaadin is handling a click in another tab.
 * Vaadin marks a click as processed before it runs the click's listeners, so the save could store that mark without the
 * click's effects. After a crash, the browser would send the click again, and the next server would ignore it as a
 * duplicate.
 */
final class VaadinLocks implements AutoCloseable {
    /** The class is given by name, because Vaadin is in the application, where klatch's class loader may not see it. */
    private static final String SESSION_CLASS = "com.vaadin.flow.server.VaadinSession";
    /**
     * How long to wait for Vaadin's lock. The limit prevents a deadlock, because the thread that holds Vaadin's lock
     * may be waiting for this request.
     */
    private static final int WAIT_SECONDS = 5;

    private final Map<Object, Lock> held = new IdentityHashMap<>(1);
    private final SharedManager manager;

    VaadinLocks(SharedManager manager) {
        this.manager = manager;
    }

    static boolean isSession(Object value) {
        return value != null && sessionClass(value.getClass()) != null;
    }

    /**
     * Takes Vaadin's lock on the VaadinSession in the named attribute. If the wait times out, the method logs a
     * warning, and returns without the lock.
     */
    void acquire(String name, Object session) {
        var lock = (Lock) call(session, "getLockInstance"); // null until Vaadin uses a deserialized session
        if (lock == null || held.containsKey(session)) {
            return;
        }
        try {
            // tryLock with a timeout throws in an interrupted thread, even if the lock is free, so try without one
            // first.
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
     * Runs the tasks that UI.access has queued while this thread had Vaadin's lock. To do so, it takes the lock again,
     * and calls VaadinSession.unlock, which runs them. It makes that call only if there are tasks, because the call
     * also changes a timestamp in the session, which causes another save.
     *
     * <p>The tasks run as if in a background thread, so that their changes and failures do not count as this request's.
     */
    private void runQueuedTasks(Object session, Lock lock) {
        Exchange exchange = Exchange.current();
        Exchange.setCurrent(null);
        try {
            if (!((Collection<?>) call(session, "getPendingAccessQueue")).isEmpty() && lock.tryLock()) {
                call(session, "unlock");
            }
        } catch (KlatchException e) {
            manager.engine.report(e);
        } finally {
            Exchange.setCurrent(exchange);
        }
    }

    private static Object call(Object session, String method) {
        try {
            // Look the method up in VaadinSession itself, because the application's subclass may not be public.
            return sessionClass(session.getClass()).getMethod(method).invoke(session);
        } catch (ReflectiveOperationException e) {
            throw new KlatchException(500, "VaadinSession." + method + " has failed", e);
        }
    }

    private static Class<?> sessionClass(Class<?> type) {
        return type == null || type.getName().equals(SESSION_CLASS) ? type : sessionClass(type.getSuperclass());
    }
}
