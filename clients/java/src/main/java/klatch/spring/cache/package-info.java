/**
 * Spring's {@code CacheManager} on {@link klatch.cache}. Applications select it with {@code klatch.cache.enabled=true},
 * and use only Spring's interfaces.
 *
 * <p>Spring's {@code Cache} has no parameter that says who calls it. But klatch must know the web request, so that one
 * check covers it, and whether a put is the result of a load. A {@code Caller} has that knowledge. The {@code
 * RequestFilters} create one for each web request, and the {@code CallerAdvice} one for each call of a method with a
 * cache annotation.
 */
package klatch.spring.cache;
