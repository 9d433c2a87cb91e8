package klatch.spring.cache;

import klatch.cache.Request;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Does what {@link CacheJobs} does, for annotated methods that return a Mono or a Flux. */
public final class ReactiveCacheJobs {
    private ReactiveCacheJobs() {}

    /** Runs each subscription to the work as a request. Inside another one, it continues that. */
    public static <T> Mono<T> job(Mono<T> work) {
        return job(work.flux()).singleOrEmpty();
    }

    /** Runs each subscription to the work as a request. Inside another one, it continues that. */
    public static <T> Flux<T> job(Flux<T> work) {
        return Flux.deferContextual(outer -> {
            var caller = new Caller(new Request());
            caller.continueFrom(outer.getOrDefault(Caller.class, null));
            return work.contextWrite(context -> context.put(Caller.class, caller))
                    .doFinally(signal -> caller.end());
        });
    }
}
