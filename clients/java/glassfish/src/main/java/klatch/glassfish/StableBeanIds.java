package klatch.glassfish;

import com.sun.enterprise.deployment.Application;
import com.sun.enterprise.deployment.WebBundleDescriptor;
import jakarta.enterprise.inject.spi.Extension;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.ServiceLoader;
import org.glassfish.api.invocation.ApplicationEnvironment;
import org.glassfish.api.invocation.InvocationManager;
import org.glassfish.internal.api.Globals;
import org.glassfish.internal.data.ApplicationInfo;
import org.glassfish.internal.data.ApplicationRegistry;
import org.jboss.weld.bootstrap.spi.Deployment;
import org.jboss.weld.configuration.spi.ExternalConfiguration;

/**
 * Gives an application's CDI beans the same IDs on all servers and in all releases, so that each can read the others'
 * sessions. Otherwise Weld would refuse every request of such a session with WELD-000227. It acts in its constructor,
 * because all of CDI's events come too late.
 */
public class StableBeanIds implements Extension {
    private static final String WELD_DEPLOYMENT = "org.glassfish.weld.WeldDeployment";

    /** GlassFish calls this constructor while it deploys an application that uses CDI. */
    public StableBeanIds() {
        ApplicationEnvironment starting = Globals.get(InvocationManager.class).peekAppEnvironment();
        ApplicationInfo application =
                starting == null ? null : Globals.get(ApplicationRegistry.class).get(starting.getName());
        if (application == null || !usesKlatch(application)) {
            return;
        }
        Deployment deployment = application.getTransientAppMetaData(WELD_DEPLOYMENT, Deployment.class);
        nameArchives(deployment, application.getAppClassLoader());
        turnOffIndex(deployment);
    }

    /**
     * A bean's ID contains the name of its archive. GlassFish puts the beans of its own CDI extensions, such as those
     * of Faces, in an archive that it names after the first extension that Weld looks up. Weld uses the order of a
     * hash table, which differs with each start. So this method looks them up first, in alphabetical order.
     */
    private static void nameArchives(Deployment deployment, ClassLoader application) {
        ServiceLoader.load(Extension.class, application).stream()
                .map(ServiceLoader.Provider::type)
                .sorted(Comparator.comparing(Class::getName))
                .forEach(deployment::loadBeanDeploymentArchive);
    }

    /** Weld would store a bean's position in a sorted list, which changes when a release adds a bean. */
    private static void turnOffIndex(Deployment deployment) {
        ExternalConfiguration earlier = deployment.getServices().get(ExternalConfiguration.class);
        Map<String, Object> properties =
                new HashMap<>(earlier == null ? Map.of() : earlier.getConfigurationProperties());
        properties.put("org.jboss.weld.serialization.beanIdentifierIndexOptimization", false);
        deployment.getServices().add(ExternalConfiguration.class, new ExternalConfiguration() {
            @Override
            public Map<String, Object> getConfigurationProperties() {
                return properties;
            }

            @Override
            public void cleanup() {
                // It holds no resources.
            }
        });
    }

    private static boolean usesKlatch(ApplicationInfo application) {
        return application.getMetaData(Application.class).getBundleDescriptors(WebBundleDescriptor.class).stream()
                .anyMatch(Descriptor::selectsKlatch);
    }
}
