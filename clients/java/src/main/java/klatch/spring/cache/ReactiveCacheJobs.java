package klatch.spring.cache;

import klatch.cache.Request;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Does what {@link CacheJobs} does, for annotated methods that return a Mono or a Flux. */
public final class ReactiveCacheJobs {
    private ReactiveCacheJobs() {}

    /** Runs each subscription to the work as a new request. */
    public static <T> Mono<T> job(Mono<T> work) {
        return job(work.flux()).singleOrEmpty();
    }

    /** Runs each subscription to the work as a new request. */
    public static <T> Flux<T> job(Flux<T> work) {
        return Flux.using(
                () -> new Caller(new Request()),
                caller -> work.contextWrite(context -> context.put(Caller.class, caller)),
                Caller::end);
    }
}
