/**
 * What the Tomcat manager and the repositories for Spring Session share: the stored form of names and values, users
 * and listener queues. It knows nothing of Tomcat, servlets or Spring.
 *
 * <p>It is not for applications, and may change in any release.
 */
package klatch.common;
