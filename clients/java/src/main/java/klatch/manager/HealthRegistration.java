package klatch.manager;

import java.lang.System.Logger.Level;
import java.lang.management.ManagementFactory;
import javax.management.JMException;
import javax.management.ObjectName;
import klatch.client.ClientHealth;

/** Publishes an application's {@link ClientHealth} in JMX. A failure is only logged, as for the container's own MBeans. */
final class HealthRegistration {
    private final SharedManager manager;
    private ObjectName registered;

    HealthRegistration(SharedManager manager, ClientHealth health) {
        this.manager = manager;
        try {
            var name = new ObjectName(manager.jmxName());
            ManagementFactory.getPlatformMBeanServer().registerMBean(health, name);
            registered = name;
        } catch (JMException e) {
            manager.log(Level.WARNING, "klatch: cannot register with JMX: " + e, null);
        }
    }

    void close() {
        try {
            if (registered != null) {
                ManagementFactory.getPlatformMBeanServer().unregisterMBean(registered);
            }
        } catch (JMException e) {
            manager.log(Level.WARNING, "klatch: cannot unregister from JMX: " + e, null);
        }
    }
}
