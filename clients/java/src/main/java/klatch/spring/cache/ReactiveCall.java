package klatch.spring.cache;

import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;
import klatch.cache.Request;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.core.ReactiveAdapter;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Signal;
import reactor.core.scheduler.Schedulers;
import reactor.util.context.ContextView;

/**
 * One call of a method that has a cache annotation, and returns a publisher such as Mono or Flux.
 *
 * <p>Spring's interceptor runs on the calling thread, because a key may depend on that thread's user or tenant. The web
 * request and a reactive transaction are only in the subscriber's context, so the interceptor's read of the cache waits
 * for the subscription. The subscription stays on its thread too, since Spring computes the key of a put when the value
 * arrives. Only a {@code @CachePut} on an event loop may have to wait for its check.
 */
final class ReactiveCall {
    private final CallerAdvice advice;
    private final Callers callers;
    private final MethodInvocation invocation;
    private final Caller caller;
    /** The transaction of the calling thread, or null. */
    private final Transaction transactionAtCall;

    private final CompletableFuture<Void> subscribed = new CompletableFuture<>();
    private final Queue<Consumer<Transaction>> earlyWrites = new ConcurrentLinkedQueue<>();

    ReactiveCall(CallerAdvice advice, Callers callers, MethodInvocation invocation, Caller caller) {
        this.advice = advice;
        this.callers = callers;
        this.invocation = invocation;
        this.caller = caller;
        transactionAtCall = callers.threadTransaction();
    }

    static boolean mustNotBlock() {
        return Schedulers.isInNonBlockingThread();
    }

    /** Runs Spring's interceptor, and returns the method's result. */
    Object run(ReactiveAdapter adapter) throws Throwable {
        Object result = intercept(adapter);
        if (result == null) {
            return null;
        }
        Flux<Object> values = Flux.deferContextual(context -> reactiveTransaction()
                .doOnNext(transaction -> subscribe(context, transaction))
                .then(Mono.fromFuture(caller.annotations.checked.copy()))
                .thenMany(adapter.toPublisher(result))
                .materialize()
                .concatMap(this::afterWrites)
                .dematerialize()
                .doOnCancel(caller::end));
        return convert(adapter, values);
    }

    private static Object convert(ReactiveAdapter adapter, Flux<Object> values) {
        return adapter.fromPublisher(adapter.isMultiValue() ? values : values.singleOrEmpty());
    }

    /** Tells the calls inside a load's publisher, which may come on any thread, which keys are being loaded. */
    private Object withLoads(ReactiveAdapter adapter, Object result) {
        Loads loads = caller.loads;
        if (result == null || loads == Loads.NONE) {
            return result;
        }
        return convert(
                adapter,
                Flux.from(adapter.toPublisher(result)).contextWrite(context -> context.put(Loads.class, loads)));
    }

    private Object intercept(ReactiveAdapter adapter) throws Throwable {
        caller.transaction = transactionAtCall;
        caller.subscription = subscribed;
        caller.earlyWrites = earlyWrites;
        try {
            return advice.proceed(invocation, caller, result -> withLoads(adapter, result));
        } finally {
            caller.earlyWrites = null;
            caller.end(); // there may never be a subscriber
        }
    }

    private Mono<Optional<Transaction>> reactiveTransaction() {
        Mono<Transaction> current = Callers.HAS_TRANSACTIONS ? ReactiveTransactions.current(callers) : Mono.empty();
        return current.map(Optional::of).defaultIfEmpty(Optional.empty());
    }

    /** Binds the call to a subscriber's web request and loads, and to its transaction. */
    private void subscribe(ContextView context, Optional<Transaction> reactive) {
        Optional<Transaction> transaction = reactive.or(() -> Optional.ofNullable(callers.threadTransaction()));
        Request atCall = caller.request;
        caller.resume(context.getOrDefault(Caller.class, caller.web), transaction.orElse(transactionAtCall));
        caller.loads = context.getOrDefault(Loads.class, caller.loads);
        if (!subscribed.isDone()) {
            caller.request.continueFrom(atCall); // the method may have read a cache when it was called
        }
        transaction.ifPresent(later -> earlyWrites.forEach(write -> write.accept(later)));
        subscribed.complete(null);
    }

    /** Holds back the end of the result until the call's evictions and puts have taken effect. */
    private Mono<Signal<Object>> afterWrites(Signal<Object> signal) {
        if (signal.isOnNext()) {
            return Mono.just(signal);
        }
        return Mono.fromFuture(advice.finish(caller).copy()).thenReturn(signal);
    }
}
