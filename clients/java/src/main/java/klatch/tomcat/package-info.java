/**
 * Adapts {@link klatch.manager} to Tomcat. Start at {@link klatch.tomcat.KlatchManager}.
 *
 * <p>Applications use only that class, {@link klatch.tomcat.UserSessions} and {@link klatch.tomcat.UserSession}. The
 * other public types are for {@code klatch.spring}, and may change in any release.
 */
package klatch.tomcat;
