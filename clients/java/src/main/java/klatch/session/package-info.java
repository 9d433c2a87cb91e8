/**
 * The session engine, which the Tomcat manager and the repositories for Spring Session share. Start at
 * {@link klatch.session.RemoteSession}. It knows nothing of Tomcat, servlets or Spring.
 *
 * <p>It is not for applications, and may change in any release.
 */
package klatch.session;
