package klatch.manager;

import java.util.List;
import java.util.Map;
import klatch.session.Engine;
import klatch.session.UserChecks;

/** A response of server-sent events, which ends with its session, like a WebSocket. It is thread-safe. */
final class EventStream {
    private final Exchange exchange;
    private final SharedSession session;
    private final ContainerRequest connection;
    private final String user;
    private boolean finished;

    private EventStream(Exchange exchange, SharedSession session, String user, ContainerRequest connection) {
        this.user = user;
        this.exchange = exchange;
        this.session = session;
        this.connection = connection;
    }

    /** Has the end of the session end the response, until {@link #finish} is called. */
    static EventStream watch(Exchange exchange, SharedSession session, String user, ContainerRequest connection) {
        var stream = new EventStream(exchange, session, user, connection);
        session.streams.add(stream);
        return stream;
    }

    /** Ends the streams of those sessions that have lost the stream's user, or have another. */
    static void endLoggedOut(List<SharedSession> sessions, UserChecks checks, Engine engine) {
        Map<String, SharedSession> byId = Listeners.byId(sessions);
        checks.readSome(engine, byId.keySet()).forEach((id, current) -> {
            for (EventStream stream : byId.get(id).streams) {
                stream.endUnlessFor(current);
            }
        });
    }

    private void endUnlessFor(String current) {
        if (!user.equals(current)) {
            end();
        }
    }

    /** Closes the connection, unless the stream's own request is ending the session. */
    synchronized void end() {
        if (!finished && !exchange.equals(Exchange.current())) {
            connection.disconnect();
            finish();
        }
    }

    /** Stops the watch. The container may then reuse the response for another request. */
    synchronized void finish() {
        finished = true;
        session.streams.remove(this);
    }
}
