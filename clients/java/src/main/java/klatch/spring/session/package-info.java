/**
 * Repositories for Spring Session, on any servlet container and on WebFlux. Start at
 * {@link klatch.spring.session.KlatchSessionRepository}.
 *
 * <p>As with Spring's own repositories, each request has its own copy of the session:
 *
 * <ul>
 *   <li>{@code KlatchSession} is that copy. Its {@code Attributes} know what the request has read and written.
 *   <li>{@code SavePolicy} decides whether an object is saved if it was changed without a call of setAttribute.
 *   <li>The copy's {@code StoredSession} connects it to a {@link klatch.session.RemoteSession}, which calls the cluster.
 *   <li>A {@code Visit} is one request. Spring does not tell a repository which request is calling, so
 *       {@code SessionFilter} and {@code SessionManager} give Spring a separate repository for each request.
 *   <li>{@code Sessions} has what the requests share, such as the client. It also does the work when the application
 *       calls the repository bean directly.
 * </ul>
 */
package klatch.spring.session;
