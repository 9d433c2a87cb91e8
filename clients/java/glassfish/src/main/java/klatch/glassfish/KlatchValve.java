package klatch.glassfish;

import java.io.IOException;
import klatch.manager.Exchange;
import org.apache.catalina.Container;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.glassfish.web.valve.GlassFishValve;

/**
 * Gives each request of one application an {@link Exchange}, which loads and saves the request's session. The valve is
 * in the virtual server's pipeline, so that it also surrounds the request listeners, the login and the error pages.
 */
final class KlatchValve implements GlassFishValve {
    private static final String NOTE = Exchange.class.getName();

    private final KlatchManager manager;

    KlatchValve(KlatchManager manager) {
        this.manager = manager;
    }

    /** Returns a request's exchange, or null if the request has not reached the valve. */
    static Exchange exchangeOf(Request request) {
        return (Exchange) request.getNote(NOTE);
    }

    void addTo(Container host) {
        synchronized (host.getPipeline()) { // applications may start and stop in parallel
            host.getPipeline().addValve(this);
        }
    }

    void removeFrom(Container host) {
        synchronized (host.getPipeline()) {
            host.getPipeline().removeValve(this);
        }
    }

    @Override
    public String getInfo() {
        return getClass().getName();
    }

    private boolean isForApplication(org.apache.catalina.Request request) {
        return manager.getContainer().equals(request.getContext());
    }

    @Override
    public int invoke(org.apache.catalina.Request anyRequest, org.apache.catalina.Response response)
            throws IOException {
        if (!isForApplication(anyRequest)) {
            return INVOKE_NEXT;
        }
        var request = (Request) anyRequest;
        var container = new GlassFishRequest(manager.shared.module, request, (Response) response);
        var exchange = new Exchange(manager.shared, container);
        request.setNote(NOTE, exchange);
        request.setUnsuccessfulSessionFind(false); // see KlatchManager.findSession
        // GlassFish skips postInvoke if a later valve throws.
        request.getGrizzlyRequest().addAfterServiceListener(ended -> {
            container.release();
            exchange.abandon();
            if (exchange.equals(Exchange.current())) {
                Exchange.setCurrent(null);
            }
        });
        Exchange.setCurrent(exchange);
        if (exchange.load()) {
            return INVOKE_NEXT;
        }
        postInvoke(request, response);
        return END_PIPELINE;
    }

    @Override
    public void postInvoke(org.apache.catalina.Request anyRequest, org.apache.catalina.Response response)
            throws IOException {
        var request = (Request) anyRequest;
        Exchange exchange = isForApplication(request) ? exchangeOf(request) : null;
        if (exchange == null) {
            return;
        }
        Exchange.setCurrent(null);
        if (request.isAsyncStarted()) {
            exchange.finishLater();
        } else {
            exchange.finish();
        }
    }
}
