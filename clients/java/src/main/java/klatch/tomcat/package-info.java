/**
 * A session manager for Tomcat that keeps sessions in a klatch cluster. Start at {@link klatch.tomcat.KlatchManager}.
 *
 * <p>Applications use only that class, {@link klatch.tomcat.UserSessions} and {@link klatch.tomcat.UserSession}. The
 * other public types are for {@code klatch.spring}, and may change in any release.
 *
 * <p>As with Tomcat's standard manager, all requests for a session in one JVM share one session object and its values:
 *
 * <ul>
 *   <li>{@code KlatchSession} is that object. Its {@code State} has an {@code Attribute} for each name.
 *   <li>An {@code Exchange} is one request. It loads the session, and saves it before the response is committed.
 *   <li>The request's {@code View} knows which attributes it has used, and so which changes it must save.
 *   <li>Its {@code History} knows what it has read. If another server changes that, {@code Views} detaches the request.
 *   <li>Its {@code StoredSession} makes the calls, through {@link klatch.client.Client}.
 *   <li>Its {@code LockedBlocks} serves {@link klatch.servlet.SessionLock}.
 *   <li>{@code Listeners} finds the sessions that have ended without {@code invalidate()}.
 * </ul>
 *
 * <p>A session has two locks, which are taken in this order: {@code KlatchSession.saving} is held during a save, and
 * {@code KlatchSession.lock} guards the data. No application code runs under either, not even serialization, and no call
 * waits for the cluster-wide lock under them. They can therefore not be part of a deadlock.
 */
package klatch.tomcat;
