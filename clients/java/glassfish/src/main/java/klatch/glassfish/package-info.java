/**
 * Adapts {@link klatch.manager} to GlassFish. Start at {@link klatch.glassfish.Installer}.
 *
 * <p>Applications use only {@link klatch.glassfish.UserSessions} and {@link klatch.glassfish.UserSession}. The behavior
 * is described in docs/frameworks/glassfish.md.
 */
package klatch.glassfish;
