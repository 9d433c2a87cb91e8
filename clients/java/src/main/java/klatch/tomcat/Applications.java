package klatch.tomcat;

import java.util.Arrays;
import java.util.stream.Stream;
import klatch.manager.ManagerSettings;
import org.apache.catalina.Container;
import org.apache.catalina.Context;
import org.apache.catalina.Engine;
import org.apache.catalina.Manager;
import org.apache.catalina.session.ManagerBase;

/**
 * Ensures that each web application has a name of its own. The name, set by the Manager's "application" attribute, is
 * what separates the applications' sessions in klatch. Two applications with the same name would accept each other's
 * cookies, and so each other's logins.
 */
final class Applications {
    private Applications() {}

    /**
     * Returns the application's name. If none is configured, the name is the context path, preceded by the virtual host
     * unless that is the default host.
     *
     * @throws IllegalArgumentException if no name is configured, and the context path is empty
     */
    static String nameOf(Context context, String configured) {
        if (configured != null) {
            return configured;
        }
        ManagerSettings.require(
                !context.getPath().isEmpty(),
                "a root application needs a name, or it would accept the logins of other root applications. Set "
                        + "application=\"NAME\" on the <Manager> in its own META-INF/context.xml, or with "
                        + "Spring Boot's properties, spring.application.name. Use the same name on all its servers");
        String host = context.getParent().getName();
        return (host.equalsIgnoreCase(engineOf(context).getDefaultHost()) ? "" : host) + context.getPath();
    }

    /**
     * Returns the virtual host and the context path. In Tomcat's parallel deployment, all versions of an application
     * have the same location.
     */
    static String locationOf(Context context) {
        return context.getParent().getName() + (context.getPath().isEmpty() ? "/" : context.getPath());
    }

    /**
     * Throws IllegalArgumentException if another application of this Tomcat has the same name.
     *
     * <p>This method compares the results of the managers' getName(), which include the application's name. So the
     * manager must set its name before it calls this method. That order also ensures that if two applications with one
     * name start in parallel, at least one sees the other.
     */
    static void requireUnique(KlatchManager manager, String name) {
        String location = locationOf(manager.getContext());
        allBeside(manager.getContext()).forEach(other -> {
            if (!locationOf(other).equals(location) && hasSameName(other.getManager(), manager)) {
                throw new IllegalArgumentException(String.format(
                        "the applications at %s and %s are both named \"%s\", so each would accept the other's "
                                + "logins. Name each in its own META-INF/context.xml, not in conf/context.xml, or with "
                                + "Spring Boot's properties, set klatch.application",
                        locationOf(other), location, name));
            }
        });
    }

    /**
     * Compares the managers' names without a cast to KlatchManager. That cast could fail, because a WAR that contains
     * klatch's jar has a KlatchManager class of its own.
     */
    private static boolean hasSameName(Manager other, KlatchManager manager) {
        return other instanceof ManagerBase && manager.getName().equals(((ManagerBase) other).getName());
    }

    private static Stream<Context> allBeside(Context context) {
        return Arrays.stream(engineOf(context).getService().getServer().findServices())
                .flatMap(service -> childrenOf(service.getContainer()))
                .flatMap(Applications::childrenOf)
                .map(Context.class::cast);
    }

    private static Stream<Container> childrenOf(Container parent) {
        return parent == null ? Stream.empty() : Arrays.stream(parent.findChildren());
    }

    private static Engine engineOf(Context context) {
        return (Engine) context.getParent().getParent();
    }
}
