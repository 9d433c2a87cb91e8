package klatch.spring.cache;

import java.util.Set;
import org.springframework.core.Ordered;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.reactive.TransactionContext;
import org.springframework.transaction.reactive.TransactionContextManager;
import org.springframework.transaction.reactive.TransactionSynchronization;
import org.springframework.transaction.reactive.TransactionSynchronizationManager;
import reactor.core.publisher.Mono;

/** Does what {@link ThreadTransactions} does, for a reactive transaction, such as one of R2DBC. */
final class ReactiveTransactions implements TransactionSynchronization, Ordered {
    private final Callers owner;
    private final TransactionSynchronizationManager manager;
    private final Transaction transaction = new Transaction();
    private volatile boolean isCompleting;

    private ReactiveTransactions(Callers owner, TransactionSynchronizationManager manager) {
        this.owner = owner;
        this.manager = manager;
    }

    /** Returns the subscriber's Transaction. It is empty if there is none, or only a read-only one. */
    static Mono<Transaction> current(Callers owner) {
        return TransactionSynchronizationManager.forCurrentTransaction()
                .onErrorResume(NoTransactionException.class, none -> Mono.empty())
                .filter(manager -> manager.isSynchronizationActive()
                        && manager.isActualTransactionActive()
                        && !manager.isCurrentTransactionReadOnly())
                .map(manager -> of(manager, owner));
    }

    private static Transaction of(TransactionSynchronizationManager manager, Callers owner) {
        synchronized (owner) { // a transaction's calls may run in parallel, and its manager is not thread-safe
            var current = (ReactiveTransactions) manager.getResource(owner);
            if (current == null) {
                current = new ReactiveTransactions(owner, manager);
                manager.registerSynchronization(current);
                current.bind();
            }
            return current.transaction;
        }
    }

    private void bind() {
        if (!isCompleting) {
            manager.bindResource(owner, this);
        }
    }

    private void unbind() {
        if (manager.getResource(owner) == this) {
            manager.unbindResource(owner);
        }
    }

    @Override
    public Mono<Void> suspend() {
        return Mono.fromRunnable(this::unbind);
    }

    @Override
    public Mono<Void> resume() {
        return Mono.fromRunnable(this::bind);
    }

    @Override
    public int getOrder() {
        return Ordered.HIGHEST_PRECEDENCE;
    }

    /** Registers a last callback, like {@link ThreadTransactions#beforeCompletion}. */
    @Override
    public Mono<Void> beforeCompletion() {
        return TransactionContextManager.currentContext()
                .doOnNext(context -> {
                    isCompleting = true;
                    unbind();
                    manager.registerSynchronization(new Reporter(context));
                })
                .then();
    }

    @Override
    public Mono<Void> afterCommit() {
        return end(true);
    }

    @Override
    public Mono<Void> afterCompletion(int status) {
        return suspend().then(end(status == STATUS_COMMITTED)).then(Mono.fromRunnable(this::reportFailures));
    }

    private void reportFailures() {
        transaction.reportFailures(owner.errorHandler());
    }

    private Mono<Void> end(boolean commits) {
        return Mono.defer(() ->
                Mono.fromFuture(transaction.end(commits).whenCompleteAsync((value, error) -> {}, owner.executor())));
    }

    /** Passes a failed invalidation to the subscriber of the commit. */
    private final class Reporter implements TransactionSynchronization {
        private final TransactionContext context;
        private final Set<TransactionSynchronization> callbacks;

        Reporter(TransactionContext context) {
            this.context = context;
            callbacks = context.getSynchronizations();
        }

        @Override
        public Mono<Void> afterCommit() {
            return Mono.<Void>fromRunnable(ReactiveTransactions.this::reportFailures)
                    .doOnError(error -> restoreCallbacks());
        }

        /**
         * Works around a bug in Spring 5.3 to 7.0. AbstractReactiveTransactionManager clears the callbacks before it runs
         * afterCommit, but needs them again after an error. Without them, it skips afterCompletion and so the
         * transactional event listeners, and replaces the error with "Transaction synchronization is not active".
         */
        private void restoreCallbacks() {
            context.setSynchronizations(callbacks);
        }
    }
}
