/**
 * Repositories for Spring Session, on any servlet container and on WebFlux. Start at
 * {@link klatch.spring.session.KlatchSessionRepository}.
 *
 * <p>As with Spring's own repositories, each request has its own copy of the session:
 *
 * <ul>
 *   <li>{@code KlatchSession} is that copy. Its {@code Attributes} know what the request has read and written.
 *   <li>{@code SavePolicy} decides which changes in place count as writes.
 *   <li>The copy's {@code StoredSession} makes the calls to the cluster.
 *   <li>A {@code Visit} is one request. Spring's interfaces do not say for which request a call is made, so
 *       {@code SessionFilter} and {@code SessionManager} give Spring a separate repository for each request.
 *   <li>{@code Sessions} has what the requests share, and serves the application's own calls of the repository.
 * </ul>
 */
package klatch.spring.session;
