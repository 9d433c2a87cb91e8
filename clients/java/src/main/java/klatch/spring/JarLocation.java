package klatch.spring;

/**
 * Checks that klatch's jar is inside the application. Spring Boot finds klatch's auto-configuration even if the jar is
 * in Tomcat's {@code lib}. A class in that folder cannot load Spring's classes, so this class refers to none of them.
 * It is public only so that Spring can call it.
 */
public final class JarLocation {
    private JarLocation() {}

    /**
     * Reports whether klatch's jar is inside the application, where klatch's classes can load Spring's.
     *
     * @param nodes the property klatch.nodes, or null
     * @throws IllegalStateException if the jar is outside the application, although the application sets klatch.nodes
     *     in its own properties
     */
    public static boolean seesSpring(String nodes) {
        if (JarLocation.class.getResource("/org/springframework/boot/SpringApplication.class") != null) {
            return true;
        }
        if (nodes != null && !nodes.equals(System.getenv("KLATCH_NODES"))) {
            // The application has set klatch.nodes itself. A value that comes from KLATCH_NODES is no error, because
            // that variable may be meant for a <Manager> in context.xml.
            throw new IllegalStateException("klatch.nodes is set, but klatch's jar is outside the application. "
                    + "Add it to WEB-INF/lib, or replace the klatch properties with a <Manager> in context.xml");
        }
        return false;
    }
}
