package klatch.glassfish;

import static klatch.manager.ManagerSettings.require;

import com.sun.enterprise.config.serverbeans.ConfigBeansUtilities;
import com.sun.enterprise.util.uuid.UuidGeneratorImpl;
import com.sun.enterprise.web.WebModule;
import jakarta.servlet.ServletContainerInitializer;
import jakarta.servlet.ServletContext;
import jakarta.servlet.ServletException;
import java.util.Arrays;
import java.util.Set;
import org.apache.catalina.Engine;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.core.StandardHost;
import org.apache.catalina.session.StandardManager;
import org.glassfish.api.invocation.ComponentInvocation;
import org.glassfish.api.invocation.InvocationManager;
import org.glassfish.internal.api.Globals;
import org.glassfish.web.deployment.runtime.WebProperty;

/**
 * Replaces the session manager of each application whose glassfish-web.xml has {@code persistence-type="klatch"}.
 *
 * <p>GlassFish's own way to select a manager, a PersistenceStrategyBuilder, cannot do that. It is used only for the
 * builders of its own persistence types, and takes any other type for "memory". But it runs the initializers of the
 * jars in its lib folder for each application, before the application's listeners.
 */
public final class Installer implements ServletContainerInitializer {
    @Override
    public void onStartup(Set<Class<?>> classes, ServletContext application) throws ServletException {
        ComponentInvocation starting = Globals.get(InvocationManager.class).getCurrentInvocation();
        if (starting == null
                || !(starting.getContainer() instanceof WebModule module)
                || !Descriptor.selectsKlatch(module.getWebBundleDescriptor())) {
            return;
        }
        var engine = (Engine) module.getParent().getParent();
        try {
            var descriptor = new Descriptor(module.getWebBundleDescriptor());
            String name = descriptor.application == null ? defaultName(module) : descriptor.application;
            Arrays.stream(engine.findChildren())
                    .flatMap(host -> Arrays.stream(host.findChildren()))
                    .filter(WebModule.class::isInstance)
                    .forEach(other -> requireOtherName((WebModule) other, module, name));
            requireSupported(module);
            KlatchManager.install(module, descriptor, name);
        } catch (IllegalArgumentException | LifecycleException e) {
            throw new ServletException("klatch: " + e.getMessage(), e);
        }
    }

    /** Returns the context root, preceded by the virtual server unless that is the default one. */
    private static String defaultName(WebModule module) {
        require(
                !module.getPath().isEmpty(),
                "a root application needs a name, or it would accept the logins of other root applications. Add "
                        + "<property name=\"application\" value=\"NAME\"/> to <manager-properties> in "
                        + "glassfish-web.xml. Use the same name on all its servers");
        String host = module.getParent().getName();
        return ("server".equals(host) ? "" : host) + module.getPath();
    }

    /** One deployment has a module on each of its virtual servers, and those may share a name. */
    private static void requireOtherName(WebModule other, WebModule module, String name) {
        boolean hasName = other.getManager() instanceof StandardManager manager
                && KlatchManager.nameFor(name).equals(manager.getName());
        require(
                !hasName || other.getID().equals(module.getID()),
                "the applications " + other.getID() + " and " + module.getID() + " are both named \"" + name
                        + "\", so each would accept the other's logins. Change the property \"application\" of one");
    }

    /** Stops the deployment if GlassFish has a setting that klatch would ignore. */
    private static void requireSupported(WebModule module) {
        Class<?> type = module.getManager().getClass();
        require(
                type == StandardManager.class || type == KlatchManager.class,
                "the application already has a " + type.getName() + ". Deploy it without availability");
        var standard = (StandardManager) module.getManager();
        require(
                standard.getMaxActiveSessions() < 0,
                "max-sessions is not supported, because no server has all sessions. Use cacheSize or a quota");
        require(
                standard.getUuidGenerator().getClass() == UuidGeneratorImpl.class,
                "session-id-generator-classname is not supported, because an ID must be random");
        for (WebProperty property : module.getIasWebAppConfigBean().getWebProperty()) {
            require(
                    !"reuseSessionID".equalsIgnoreCase(property.getAttributeValue(WebProperty.NAME))
                            || !ConfigBeansUtilities.toBoolean(property.getAttributeValue(WebProperty.VALUE)),
                    "reuseSessionID is not supported, because an ID must be random");
        }
        require(
                ((StandardHost) module.getParent()).getSingleSignOn() == null,
                "single sign-on is not supported, because its logins belong to one server. Turn off sso-enabled");
    }
}
