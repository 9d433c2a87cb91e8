package klatch.spring.cache;

import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Method;
import java.util.Collection;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import klatch.cache.Caches;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cache.interceptor.BeanFactoryCacheOperationSourceAdvisor;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CachePutOperation;
import org.springframework.core.KotlinDetector;
import org.springframework.core.PriorityOrdered;
import org.springframework.core.ReactiveAdapter;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.util.function.SingletonSupplier;

/** Gives each call of a method with a cache annotation its {@link Caller}, and then runs Spring's interceptor. */
final class CallerAdvice implements MethodInterceptor {
    /**
     * Wraps the interceptor of {@code @EnableCaching}. An advisor of its own could not be sure to run directly before
     * that interceptor, and so might not see the transaction of a method that is also {@code @Transactional}.
     */
    static final class Installer implements BeanPostProcessor, PriorityOrdered {
        private final Supplier<Callers> callers;

        Installer(ObjectProvider<Callers> callers) {
            this.callers = SingletonSupplier.of(callers::getObject);
        }

        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            if (bean instanceof BeanFactoryCacheOperationSourceAdvisor) {
                var advisor = (BeanFactoryCacheOperationSourceAdvisor) bean;
                if (advisor.getAdvice() instanceof CacheInterceptor) {
                    advisor.setAdvice(new CallerAdvice((CacheInterceptor) advisor.getAdvice(), callers));
                }
            }
            return bean;
        }

        @Override
        public int getOrder() {
            return LOWEST_PRECEDENCE;
        }
    }

    private final CacheInterceptor interceptor;
    private final Supplier<Callers> callers;

    private CallerAdvice(CacheInterceptor interceptor, Supplier<Callers> callers) {
        this.interceptor = interceptor;
        this.callers = callers;
    }

    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        Class<?> type = invocation.getMethod().getReturnType();
        ReactiveAdapter adapter = Callers.HAS_REACTOR
                ? ReactiveAdapterRegistry.getSharedInstance().getAdapter(type)
                : null;
        boolean async = CompletableFuture.class == type || adapter != null;
        var caller = new Caller(callers.get().current(), async);
        if (hasCachePut(invocation)) {
            checkBeforeChange(caller, async && Callers.HAS_REACTOR && ReactiveCall.mustNotBlock());
        }
        if (CompletableFuture.class == type) {
            CompletableFuture<Void> checked = caller.annotations.checked;
            return checked.isDone()
                    ? invokeFuture(invocation, caller)
                    : checked.thenCompose(ignored -> invokeLater(invocation, caller));
        }
        if (adapter != null) {
            return new ReactiveCall(this, callers.get(), invocation, caller).run(adapter);
        }
        try {
            return proceed(invocation, caller, UnaryOperator.identity());
        } finally {
            caller.end();
            if (!KotlinDetector.isSuspendingFunction(invocation.getMethod())) {
                caller.annotations.finish();
            }
        }
    }

    /**
     * Gives a {@code @CachePut} a check from after its call, and from before the method changes its data. On an event loop,
     * the method's call, or the subscription to its publisher, is put off until then. In a transaction, the put gets a later one.
     */
    private void checkBeforeChange(Caller caller, boolean isOnEventLoop) {
        Caches caches = callers.get().caches;
        Annotations annotations = caller.annotations;
        annotations.beforeChange = caches.lastCheck();
        if (callers.get().threadTransaction() != null) {
            return;
        }
        caller.request.checkAgain();
        CompletableFuture<Void> checked =
                caches.check(caller.request).thenRun(() -> annotations.beforeChange = caches.lastCheck());
        if (isOnEventLoop) {
            annotations.checked = resume(checked);
        } else {
            checked.join();
        }
    }

    private boolean hasCachePut(MethodInvocation invocation) {
        Class<?> target = AopProxyUtils.ultimateTargetClass(invocation.getThis());
        Collection<CacheOperation> operations =
                interceptor.getCacheOperationSource().getCacheOperations(invocation.getMethod(), target);
        return operations != null && operations.stream().anyMatch(CachePutOperation.class::isInstance);
    }

    @SuppressWarnings("PMD.AvoidCatchingGenericException") // the method's own error becomes that of its future
    private CompletableFuture<?> invokeLater(MethodInvocation invocation, Caller caller) {
        try {
            CompletableFuture<?> result = invokeFuture(invocation, caller);
            return result == null ? CompletableFuture.completedFuture(null) : result;
        } catch (Throwable e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    private CompletableFuture<?> invokeFuture(MethodInvocation invocation, Caller caller) throws Throwable {
        caller.transaction = callers.get().threadTransaction();
        var result = (CompletableFuture<?>) proceed(invocation, caller, UnaryOperator.identity());
        if (result == null) {
            caller.end();
            return null;
        }
        return result.handle((value, error) -> finish(caller))
                .thenCompose(writes -> writes)
                .thenCompose(ignored -> result);
    }

    /** Ends an asynchronous call. The future completes when its evictions and puts have taken effect. */
    CompletableFuture<Void> finish(Caller caller) {
        caller.end();
        caller.annotations.finish();
        return resume(caller.takeWrites());
    }

    /** Returns a future like the given one, whose dependents do not run on a thread that calls the nodes. */
    private CompletableFuture<Void> resume(CompletableFuture<Void> call) {
        return call.isDone()
                ? call
                : call.whenCompleteAsync((value, error) -> {}, callers.get().executor());
    }

    /** Runs Spring's interceptor. "wrap" gets what the method itself returns. */
    Object proceed(MethodInvocation invocation, Caller caller, UnaryOperator<Object> wrap) throws Throwable {
        Caller previous = callers.get().swap(caller);
        caller.annotations.interceptor = Thread.currentThread();
        try {
            return interceptor.invoke(new Body(invocation, caller, wrap));
        } finally {
            caller.annotations.interceptor = null;
            callers.get().swap(previous);
        }
    }

    /** Runs the method itself, whose uses of a cache are hand-written. */
    private static final class Body implements MethodInvocation {
        private final MethodInvocation invocation;
        private final Caller caller;
        private final UnaryOperator<Object> wrap;

        Body(MethodInvocation invocation, Caller caller, UnaryOperator<Object> wrap) {
            this.invocation = invocation;
            this.caller = caller;
            this.wrap = wrap;
        }

        @Override
        public Object proceed() throws Throwable {
            caller.subscription = null; // the method may block on its own reads
            Annotations annotations = caller.annotations;
            if (!annotations.isIntercepting()) {
                return wrap.apply(invocation.proceed());
            }
            annotations.interceptor = null;
            try {
                return wrap.apply(invocation.proceed());
            } finally {
                annotations.interceptor = Thread.currentThread();
            }
        }

        @Override
        public Method getMethod() {
            return invocation.getMethod();
        }

        @Override
        public Object[] getArguments() {
            return invocation.getArguments();
        }

        @Override
        public Object getThis() {
            return invocation.getThis();
        }

        @Override
        public AccessibleObject getStaticPart() {
            return invocation.getStaticPart();
        }
    }
}
