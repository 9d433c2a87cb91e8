package klatch.tomcat;

import java.lang.management.ManagementFactory;
import javax.management.JMException;
import javax.management.ObjectName;
import klatch.client.ClientHealth;
import org.apache.catalina.Context;
import org.apache.catalina.util.ContextName;

/** Publishes an application's {@link ClientHealth} in JMX. A failure is only logged, as for Tomcat's own MBeans. */
final class HealthRegistration {
    private final Context context;
    private ObjectName registered;

    HealthRegistration(Context context, ClientHealth health) {
        this.context = context;
        try {
            String path = new ContextName(context.getName(), false).getDisplayName();
            String host = context.getParent().getName();
            var name = new ObjectName(context.getDomain() + ":type=Klatch,host=" + host + ",context=" + path);
            ManagementFactory.getPlatformMBeanServer().registerMBean(health, name);
            registered = name;
        } catch (JMException e) {
            context.getLogger().warn("klatch: cannot register with JMX: " + e);
        }
    }

    void close() {
        try {
            if (registered != null) {
                ManagementFactory.getPlatformMBeanServer().unregisterMBean(registered);
            }
        } catch (JMException e) {
            context.getLogger().warn("klatch: cannot unregister from JMX: " + e);
        }
    }
}
