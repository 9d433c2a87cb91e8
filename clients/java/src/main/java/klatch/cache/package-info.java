/**
 * Caches whose values live in this process, and are never older than an invalidation on any server.
 * docs/contributing/cache-protocol.md specifies them. This package knows no framework. It is not for applications, and
 * may change in any release.
 *
 * <ul>
 *   <li>{@code Checks} asks a node, once for each request, what has been invalidated. {@code Purges} remembers the
 *       responses.
 *   <li>{@code SharedCache} serves the values that are still valid. On a miss, it starts a {@code Flight}, which asks
 *       the key's owner, and runs the application's load function unless the owner has the value.
 *   <li>A {@code Write} sets, adds or deletes keys at their owners. {@code Invalidations} retries what has failed.
 *   <li>{@code Calls} has the threads that call the nodes, so that no method blocks. A caller that wants to block uses
 *       {@code Blocking}.
 * </ul>
 */
package klatch.cache;
