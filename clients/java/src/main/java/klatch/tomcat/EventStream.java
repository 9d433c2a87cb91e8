package klatch.tomcat;

import java.util.List;
import java.util.Map;
import klatch.session.Engine;
import klatch.session.UserChecks;

/** A response of server-sent events, which ends with its session, like a WebSocket. It is thread-safe. */
final class EventStream {
    private final Exchange exchange;
    private final KlatchSession session;
    private final CommitHook hook;
    private final String user;
    private boolean finished;

    private EventStream(Exchange exchange, KlatchSession session, String user, CommitHook hook) {
        this.user = user;
        this.exchange = exchange;
        this.session = session;
        this.hook = hook;
    }

    /** Has the end of the session end the response, until {@link #finish} is called. */
    static EventStream watch(Exchange exchange, KlatchSession session, String user, CommitHook hook) {
        var stream = new EventStream(exchange, session, user, hook);
        session.streams.add(stream);
        return stream;
    }

    /** Ends the streams of those sessions that have lost the stream's user, or have another. */
    static void endLoggedOut(List<KlatchSession> sessions, UserChecks checks, Engine engine) {
        Map<String, KlatchSession> byId = Listeners.byId(sessions);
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
            hook.disconnect();
            finish();
        }
    }

    /** Stops the watch. Tomcat may then reuse the response for another request. */
    synchronized void finish() {
        finished = true;
        session.streams.remove(this);
    }
}
