package klatch.spring;

import klatch.client.ClientHealth;

/**
 * The bean from which {@link Actuator} gets the state of the connection to the cluster. It is not for applications, and
 * may change in any release.
 */
public interface HealthSource {
    /** Returns the state of the connection to the cluster, or null before the start. */
    ClientHealth getHealth();
}
