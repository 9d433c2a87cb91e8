/**
 * The transport to a klatch cluster: discovery, connections, retries and the wire format. It knows nothing of Tomcat,
 * servlets or Spring.
 *
 * <p>Applications use only {@link klatch.client.KlatchException}, {@link klatch.client.ClientHealth} and
 * {@link klatch.client.NodeHealth}. The other public types are for the session manager, and may change in any release:
 * it creates a {@code Client} from {@code ClientSettings}, sends it a {@code Call}, and gets a {@code Reply}.
 */
package klatch.client;
