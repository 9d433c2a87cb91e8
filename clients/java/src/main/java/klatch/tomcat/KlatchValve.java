package klatch.tomcat;

import jakarta.servlet.ServletException;
import java.io.IOException;
import klatch.client.KlatchException;
import klatch.manager.Exchange;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.valves.ValveBase;

/**
 * Gives each request of one application an {@link Exchange}, which loads and saves the request's session. The valve is
 * in the host's pipeline, not the context's, so that it also surrounds the request listeners, the container's login and
 * the error pages.
 */
final class KlatchValve extends ValveBase {
    private static final String NOTE = Exchange.class.getName();

    private final KlatchManager manager;

    KlatchValve(KlatchManager manager) {
        super(true);
        this.manager = manager;
    }

    @Override
    public void invoke(Request request, Response response) throws IOException, ServletException {
        var exchange = (Exchange) request.getNote(NOTE);
        boolean resumed = exchange != null;
        if (resumed ? exchange.manager != manager.shared : request.getContext() != manager.getContext()) {
            getNext().invoke(request, response);
            return;
        }
        if (!resumed) {
            exchange = new Exchange(manager.shared, new TomcatRequest(manager, request, response));
            request.setNote(NOTE, exchange);
        }
        // A RewriteValve runs the pipeline again from within the pipeline, so this call may be nested in another call
        // of invoke. Only the outer call finishes the exchange.
        Exchange outer = Exchange.current();
        Exchange.setCurrent(exchange);
        try {
            if (resumed || exchange.load()) {
                getNext().invoke(request, response);
            }
        } catch (KlatchException e) {
            exchange.fail(e); // the connector would turn it into a 500
        } finally {
            Exchange.setCurrent(outer);
            if (!request.isAsync() && outer == null) {
                exchange.finish();
            } else if (!resumed) {
                exchange.finishLater();
            }
        }
    }
}
