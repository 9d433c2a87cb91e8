package klatch.manager;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import klatch.client.KlatchException;
import klatch.servlet.Requests;
import klatch.servlet.SessionLock;

/**
 * Runs one request's locked blocks, which are its calls of SessionLock.call. If several threads of the request enter a
 * block, they run one at a time.
 */
final class LockedBlocks implements SessionLock.Provider {
    private final Exchange exchange;
    private final ReentrantLock blockMutex = new ReentrantLock();
    /**
     * The actions that {@link #whenIdle} has put off until the running block ends, or null if no block is running. It
     * is guarded by this object's monitor.
     */
    private List<Runnable> deferred;

    /**
     * A cleanup step at the end of a locked block, such as the save. It is an AutoCloseable so that try-with-resources
     * runs it: if both the block and the step throw, the caller gets the block's exception.
     */
    private interface Exit extends AutoCloseable {
        @Override
        void close();
    }

    LockedBlocks(Exchange exchange) {
        this.exchange = exchange;
    }

    @Override
    public boolean hasSession() {
        return exchange.hasHadSession();
    }

    @Override
    public <T, E extends Throwable> T call(SessionLock.Block<T, E> block) throws E {
        try (Exit endTurn = takeTurn()) {
            boolean acquired = exchange.beforeBlock();
            try (Exit save = () -> exchange.afterBlock(acquired)) {
                return block.run();
            }
        }
    }

    boolean isRunningInThisThread() {
        return blockMutex.isHeldByCurrentThread();
    }

    synchronized boolean isRunning() {
        return deferred != null;
    }

    /**
     * Runs an action that releases the session's lock. If a locked block is running, the action is put off until the
     * block ends, so that the block keeps the lock. A block can outlast its request: a visitor can end an asynchronous
     * request by disconnecting, while the block runs in another thread.
     */
    void whenIdle(Runnable action) {
        synchronized (this) {
            if (deferred != null) {
                deferred.add(action);
                return;
            }
        }
        action.run();
    }

    private Exit takeTurn() {
        if (blockMutex.isHeldByCurrentThread()) {
            return () -> {};
        }
        if (!Requests.tryLock(blockMutex, exchange.manager.timeoutSeconds())) {
            var failure = new KlatchException(503, "Another thread of the request has locked the session", null);
            exchange.fail(failure);
            throw failure;
        }
        synchronized (this) {
            deferred = new ArrayList<>();
        }
        Exchange outer = Exchange.current();
        Exchange.setCurrent(exchange);
        return () -> endTurn(outer);
    }

    private void endTurn(Exchange outer) {
        Exchange.setCurrent(outer);
        List<Runnable> actions;
        synchronized (this) {
            actions = deferred;
            deferred = null;
        }
        try {
            actions.forEach(Runnable::run);
        } finally {
            blockMutex.unlock();
        }
    }
}
