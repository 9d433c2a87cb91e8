package klatch.spring;

/**
 * Keeps klatch's auto-configuration from running if klatch's jar is in Tomcat's {@code lib}, and not inside the
 * application. Spring Boot finds the auto-configuration there too, but classes in that folder cannot load Spring's
 * classes. This check must work there, so it imports nothing from Spring. The class is public only so that Spring can
 * call it.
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
            // The application's own properties ask for the auto-configuration, which cannot run. The environment
            // variable KLATCH_NODES also sets klatch.nodes, but is no error: it may be meant for a <Manager> in
            // context.xml.
            throw new IllegalStateException("klatch.nodes is set, but klatch's jar is outside the application. "
                    + "Add it to WEB-INF/lib, or replace the klatch properties with a <Manager> in context.xml");
        }
        return false;
    }
}
