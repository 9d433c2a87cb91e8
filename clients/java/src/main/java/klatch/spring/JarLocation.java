package klatch.spring;

/**
 * Checks that klatch's jar is inside the application. Spring Boot finds the auto-configuration even if the jar is in
 * Tomcat's {@code lib}. From there, no class that refers to Spring can be loaded, so this class refers to none. It is
 * public only so that Spring can call it.
 */
public final class JarLocation {
    private JarLocation() {}

    /**
     * Reports whether the jar is in the application. It throws IllegalStateException if the jar is outside, although
     * the application sets klatch.nodes in its own properties.
     */
    public static boolean seesSpring(String nodes) {
        if (JarLocation.class.getResource("/org/springframework/boot/SpringApplication.class") != null) {
            return true;
        }
        if (nodes != null && !nodes.equals(System.getenv("KLATCH_NODES"))) {
            // The environment variable does not count, because it may be meant for a <Manager> in context.xml.
            throw new IllegalStateException("klatch.nodes is set, but klatch's jar is outside the application. "
                    + "Add it to WEB-INF/lib, or replace the klatch properties with a <Manager> in context.xml");
        }
        return false;
    }
}
