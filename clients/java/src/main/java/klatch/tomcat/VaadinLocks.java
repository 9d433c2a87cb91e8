package klatch.tomcat;

import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import klatch.client.KlatchException;

/**
 * Holds Vaadin's own locks on the VaadinSessions that one thread is serializing.
 *
 * <p>Vaadin marks a click as processed before it runs the click's listeners. It writes responses outside its lock, so
 * one tab may save while another tab's click is running. Without Vaadin's lock, that save would store the mark without
 * the click's effects. After a crash, the browser would send the click again, and the next server would ignore it as a
 * duplicate.
 */
final class VaadinLocks implements AutoCloseable {
    /** The class is given by name, because Vaadin is in the application, where klatch's class loader may not see it. */
    private static final String SESSION_CLASS = "com.vaadin.flow.server.VaadinSession";
    /**
     * How long to wait for Vaadin's lock. There must be a limit, because its holder may be waiting for this very
     * request.
     */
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
     * Runs the tasks that UI.access has queued while this thread had Vaadin's lock. Vaadin expects the lock's holder to
     * run them, through VaadinSession.unlock. That method also changes a timestamp in the session, which would cause a
     * needless save, so it is called only if there are tasks. The tasks' changes and failures count as a background
     * thread's, not as this request's.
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
