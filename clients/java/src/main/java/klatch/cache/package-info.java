/**
 * Caches whose values live in this process, and are never older than an invalidation on any server.
 * docs/contributing/cache-protocol.md specifies them. This package knows no framework. It is not for applications, and
 * may change in any release.
 *
 * <ul>
 *   <li>{@code Checks} asks a node, once for each request, what has been invalidated, unless another call has a
 *       {@code CarriedCheck}. {@code Purges} remembers the responses.
 *   <li>{@code SharedCache} serves the values that are still valid. On a miss, it starts a {@code Flight}, which asks
 *       the key's owner, and runs the application's load function unless the owner has the value.
 *   <li>{@code Gets}, {@code Fills}, {@code Writes} and {@code Invalidations} make the other calls. Each has a {@code
 *       Batcher} with a few threads, so that no method blocks. A caller that wants to block uses {@code Blocking}.
 * </ul>
 */
package klatch.cache;
