package klatch.spring;

import jakarta.servlet.ServletContext;
import java.beans.PropertyDescriptor;
import java.lang.reflect.Method;
import java.util.Locale;
import java.util.Set;
import klatch.client.ClientHealth;
import klatch.tomcat.KlatchManager;
import org.apache.catalina.Context;
import org.apache.catalina.Globals;
import org.apache.catalina.Lifecycle;
import org.apache.catalina.LifecycleEvent;
import org.apache.catalina.LifecycleListener;
import org.apache.catalina.Manager;
import org.apache.catalina.WebResourceRoot;
import org.apache.catalina.session.StandardManager;
import org.apache.catalina.util.StandardSessionIdGenerator;
import org.springframework.beans.BeanUtils;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.web.servlet.ServletContextInitializer;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/**
 * Replaces Tomcat's standard session manager with klatch's, before the standard one starts. This works alike in an
 * embedded Tomcat and in a WAR.
 */
final class Installer implements ServletContextInitializer, LifecycleListener, HealthSource {
    static final String NOT_TOMCAT = "klatch.nodes is set, but this is not a servlet application on Tomcat. "
            + "On Jetty, Undertow and WebFlux, add Spring Session 3 or later";

    final KlatchManager manager = KlatchManager.forSpringBoot();

    Installer(Settings settings) {
        apply(settings);
    }

    @Override
    public void onStartup(ServletContext application) {
        var resources = (WebResourceRoot) application.getAttribute(Globals.RESOURCES_ATTR);
        Assert.state(resources != null, NOT_TOMCAT);
        Context context = resources.getContext();
        Manager replaced = context.getManager();
        Assert.state(
                replaced.getClass() == StandardManager.class,
                "klatch.nodes is set, but the application already has a "
                        + replaced.getClass().getName() + ". Remove one of the two");
        var standard = (StandardManager) replaced;
        Assert.state(
                standard.getMaxActiveSessions() < 0
                        && standard.getSessionAttributeNameFilter() == null
                        && standard.getSessionAttributeValueClassNameFilter() == null,
                "klatch replaces Tomcat's manager, whose limit or filters would be lost. Use klatch's properties");
        context.setManager(manager);
        // During setManager, Spring Boot gives the manager its own session ID generator. Put Tomcat's standard one
        // back: klatch's manager refuses to start with any other, because it must be sure that session IDs are random.
        manager.setSessionIdGenerator(new StandardSessionIdGenerator());
        context.addLifecycleListener(this);
    }

    /**
     * Removes the manager when the application stops. A manager that stayed in Tomcat's Context would keep all classes
     * of the stopped WAR in memory. After a reload, the application installs a new manager.
     */
    @Override
    public void lifecycleEvent(LifecycleEvent event) {
        var context = (Context) event.getLifecycle();
        if (event.getType().equals(Lifecycle.AFTER_STOP_EVENT)) {
            context.removeLifecycleListener(this);
            context.setManager(null);
        }
    }

    @Override
    public ClientHealth getHealth() {
        return manager.getHealth();
    }

    /** Passes each klatch property to the manager's setter of that name. An unknown property stops the start. */
    private void apply(Settings settings) {
        manager.setApplication(settings.text("spring.application.name"));
        Set<ConfigurationPropertyName> unknown = settings.integrationNames();
        for (PropertyDescriptor property : BeanUtils.getPropertyDescriptors(KlatchManager.class)) {
            Method setter = property.getWriteMethod();
            Class<?> type = property.getPropertyType();
            if (setter == null
                    || !Manager.class.isAssignableFrom(setter.getDeclaringClass())
                    || !BeanUtils.isSimpleValueType(type)) {
                continue;
            }
            String name =
                    "klatch." + property.getName().replaceAll("[A-Z]", "-$0").toLowerCase(Locale.ROOT);
            Object value = type == String.class ? settings.text(name) : settings.value(name, type);
            if (value != null) {
                ReflectionUtils.invokeMethod(setter, manager, value);
                unknown.remove(ConfigurationPropertyName.of(name));
            }
        }
        Assert.state(unknown.isEmpty(), "klatch does not know the properties " + unknown);
    }
}
