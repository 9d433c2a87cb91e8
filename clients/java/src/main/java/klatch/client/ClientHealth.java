package klatch.client;

import java.util.List;
import javax.management.MXBean;

/** An application's connection to the cluster. The methods are thread-safe, and make no call. */
@MXBean
public interface ClientHealth {
    /** Reports whether some node is ready. */
    boolean isAvailable();

    /** Returns the configured and the learned addresses. */
    List<NodeHealth> getNodes();

    /** Returns the number of calls since the application started, without probes and discovery. */
    long getCalls();

    /** Returns the number of attempts that followed a failed one. */
    long getRetries();

    /** Returns the number of calls that the cluster did not serve. A missing session or a conflict does not count. */
    long getFailures();
}
