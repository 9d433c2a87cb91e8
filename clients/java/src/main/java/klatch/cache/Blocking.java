package klatch.cache;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;

/** Waits for the operations of a cache, for callers that may block. */
public final class Blocking {
    private Blocking() {}

    /**
     * Starts an operation, and waits for its result. The operation gets an executor that runs its tasks on the calling
     * thread, so that a load function has the caller's transaction and other thread-local state.
     */
    public static <T> T run(Function<Executor, CompletableFuture<T>> operation) {
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        CompletableFuture<T> result = operation.apply(tasks::add);
        result.whenComplete((value, error) -> tasks.add(() -> {}));
        while (!result.isDone()) {
            take(tasks).run();
        }
        return join(result);
    }

    /** Puts off an interrupt until there is a task. Other requests may be waiting for this thread's load. */
    private static Runnable take(BlockingQueue<Runnable> tasks) {
        boolean interrupted = false;
        try {
            while (true) {
                try {
                    return tasks.take();
                } catch (InterruptedException e) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Waits for a result. It throws an unchecked exception as it is, and not inside a CompletionException. */
    public static <T> T join(CompletableFuture<T> result) {
        try {
            return result.join();
        } catch (CompletionException e) {
            if (e.getCause() instanceof Error error) {
                throw error;
            }
            throw e.getCause() instanceof RuntimeException cause ? cause : e;
        }
    }
}
