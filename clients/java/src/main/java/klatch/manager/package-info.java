/**
 * What the session managers for Tomcat and GlassFish have in common. It needs only the Servlet API. It is not for
 * applications, and may change in any release. Start at {@link klatch.manager.SharedManager}.
 *
 * <p>A container's adapter extends that class, and implements {@link klatch.manager.ContainerSession} and
 * {@link klatch.manager.ContainerRequest}. The behavior is described in docs/frameworks/tomcat.md. Read "Requests on one
 * server" there first.
 *
 * <p>As with a container's standard manager, all requests for a session in one JVM share one session object and its values:
 *
 * <ul>
 *   <li>{@code SharedSession} is that object. Its {@code State} has an {@code Attribute} for each name.
 *   <li>An {@code Exchange} is one request. It loads the session, and saves it before the response is committed.
 *   <li>The request's {@code View} knows which attributes it has used, and so which changes it must save. It also names
 *       the stages of a request, and the states of its lock.
 *   <li>The request's {@code History} knows what it has read and saved, which klatch needs to validate its next save.
 *   <li>The request's {@code StoredSession} and each {@code Save} connect all this to a
 *       {@link klatch.session.RemoteSession}, which makes the calls to klatch.
 *   <li>The request's {@code LockedBlocks} runs the blocks passed to {@link klatch.servlet.SessionLock}.
 *   <li>{@code Views} lists a session's running requests. If another server changes an attribute that one of them has
 *       used, that request is <em>detached</em>: it keeps the old values in a {@code State} of its own.
 *   <li>{@code Listeners} finds the sessions that have ended without {@code invalidate()}.
 * </ul>
 *
 * <p>A {@link klatch.common.Key} is a session's ID, in the forms that the cookie, the API and the console use. To
 * <em>encode</em> a value is to convert it to the form that klatch stores, which for an object means serializing it.
 *
 * <p>In the comments, "the lock" is the one in the cluster, which lock paths and locked blocks take. A session also has
 * two locks in this JVM, which are taken in this order: {@code SharedSession.saving} is held during a save, and
 * {@code SharedSession.lock} guards the data. No application code runs under either, not even serialization, and no
 * call waits for the cluster's lock under them. They can therefore not be part of a deadlock.
 */
package klatch.manager;
