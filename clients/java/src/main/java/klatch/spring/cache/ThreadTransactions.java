package klatch.spring.cache;

import klatch.cache.Blocking;
import org.springframework.core.Ordered;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ties a {@link Transaction} to the transaction of a thread, such as one of JDBC or JPA. It needs spring-tx. */
final class ThreadTransactions implements TransactionSynchronization {
    private final Callers owner;
    private final Transaction transaction = new Transaction();
    private boolean isCompleting;

    private ThreadTransactions(Callers owner) {
        this.owner = owner;
    }

    /** Returns this thread's Transaction, or null. A read-only one does not count: it has nothing to roll back. */
    static Transaction current(Callers owner) {
        if (!TransactionSynchronizationManager.isSynchronizationActive()
                || !TransactionSynchronizationManager.isActualTransactionActive()
                || TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            return null;
        }
        var current = (ThreadTransactions) TransactionSynchronizationManager.getResource(owner);
        if (current == null) {
            current = new ThreadTransactions(owner);
            TransactionSynchronizationManager.registerSynchronization(current);
            current.resume();
        }
        return current.transaction;
    }

    /** Lets an inner transaction, as of REQUIRES_NEW, have its own changes. */
    @Override
    public void suspend() {
        if (TransactionSynchronizationManager.getResource(owner) == this) {
            TransactionSynchronizationManager.unbindResource(owner);
        }
    }

    @Override
    public void resume() {
        if (!isCompleting) {
            TransactionSynchronizationManager.bindResource(owner, this);
        }
    }

    /** Comes first, so that a listener that announces the commit finds the old values gone. */
    @Override
    public int getOrder() {
        return Ordered.HIGHEST_PRECEDENCE;
    }

    /** Spring calls this method and the next since version 6.2. */
    public void savepoint(Object savepoint) {
        transaction.setSavepoint(savepoint);
    }

    public void savepointRollback(Object savepoint) {
        transaction.rollBackTo(savepoint);
    }

    /**
     * Registers a last callback, which reports a failed invalidation. After an exception from {@link #afterCommit},
     * Spring would skip the application's callbacks, and it would only log one from {@link #afterCompletion}.
     */
    @Override
    public void beforeCompletion() {
        isCompleting = true;
        suspend(); // JTA may call the later callbacks on another thread
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                transaction.reportFailures(owner.errorHandler());
            }
        });
    }

    @Override
    public void afterCommit() {
        Blocking.join(transaction.end(true));
    }

    @Override
    public void afterCompletion(int status) {
        suspend(); // if the first use of a cache came in another callback, beforeCompletion has not run
        Blocking.join(transaction.end(status == STATUS_COMMITTED));
        transaction.reportFailures(owner.errorHandler());
    }
}
