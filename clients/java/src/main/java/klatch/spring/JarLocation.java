package klatch.spring;

/**
 * Spring Boot finds the auto-configuration even if the jar is in Tomcat's {@code lib}, where no class that uses Spring
 * can be loaded. So this condition uses none. It is public only for Spring.
 */
public final class JarLocation {
    private JarLocation() {}

    /** Reports whether the jar is in the application. If not, it fails if the application sets klatch.nodes itself. */
    public static boolean seesSpring(String nodes) {
        if (JarLocation.class.getResource("/org/springframework/boot/SpringApplication.class") != null) {
            return true;
        }
        if (nodes != null && !nodes.equals(System.getenv("KLATCH_NODES"))) { // the variable is also for <Manager>
            throw new IllegalStateException("klatch.nodes is set, but klatch's jar is outside the application. "
                    + "Add it to WEB-INF/lib, or replace the klatch properties with a <Manager> in context.xml");
        }
        return false;
    }
}
