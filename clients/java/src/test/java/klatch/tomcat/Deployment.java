package klatch.tomcat;

import jakarta.servlet.ServletException;
import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import org.apache.catalina.Context;
import org.apache.catalina.Lifecycle;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.Valve;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.core.StandardContext;
import org.apache.catalina.manager.ManagerServlet;
import org.apache.catalina.session.ManagerBase;
import org.apache.catalina.startup.Tomcat;
import org.apache.catalina.valves.CrawlerSessionManagerValve;
import org.apache.catalina.valves.LoadBalancerDrainingValve;
import org.apache.catalina.valves.RemoteIpValve;
import org.apache.catalina.valves.ValveBase;
import org.apache.catalina.valves.rewrite.RewriteValve;

/** The application of {@link DifferentialTest} in one Tomcat, behind other valves, beside the Manager application. */
final class Deployment implements AutoCloseable {
    final String url;
    final ManagerBase manager;
    private final Tomcat tomcat = new Tomcat();

    Deployment(Path directory, ManagerBase manager) throws Exception {
        this.manager = manager;
        tomcat.setBaseDir(directory.toString());
        tomcat.setPort(0);
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        // On one connection, a request begins only after all valves have finished the one before.
        tomcat.getConnector().setProperty("maxKeepAliveRequests", "-1");
        tomcat.getEngine().setBackgroundProcessorDelay(-1);
        for (String user : List.of("ann", "bob")) {
            tomcat.addUser(user, "secret");
        }
        var rewrite = new RewriteValve();
        for (Valve valve : List.of(
                new RemoteIpValve(),
                new Disabler(),
                new LoadBalancerDrainingValve(),
                new CrawlerSessionManagerValve())) {
            tomcat.getEngine().getPipeline().addValve(valve);
        }
        tomcat.getHost().getPipeline().addValve(rewrite);

        var context = (StandardContext) tomcat.addContext("/app", null);
        context.setManager(manager);
        context.setClearReferencesThreadLocals(false);
        context.setClearReferencesRmiTargets(false);
        context.addLifecycleListener(event -> {
            if (event.getType().equals(Lifecycle.BEFORE_START_EVENT)) { // a reload removes them
                Server.addServlet(context);
                context.addApplicationLifecycleListener(new Trace.Listener());
                context.addApplicationEventListener(new Trace.Listener());
            }
        });
        Context admin = tomcat.addContext("/manager", null);
        admin.setPrivileged(true);
        Tomcat.addServlet(admin, "manager", ManagerWithoutDeployer.class.getName());
        admin.addServletMappingDecoded("/text/*", "manager");
        tomcat.start();
        rewrite.setConfiguration("RewriteRule ^/app/rewritten$ /app/locked");
        url = "http://127.0.0.1:" + tomcat.getConnector().getLocalPort();
    }

    @Override
    public void close() throws LifecycleException {
        tomcat.stop();
        tomcat.destroy();
    }

    /** Reloads without asking the deployer by JMX, which a test of Spring Boot may have turned off for the whole JVM. */
    public static final class ManagerWithoutDeployer extends ManagerServlet {
        @Override
        protected boolean tryAddServiced(String name) {
            return true;
        }

        @Override
        protected void removeServiced(String name) {}
    }

    /** Stands for mod_jk, which marks the requests for a server that is being drained. */
    private static final class Disabler extends ValveBase {
        Disabler() {
            super(true);
        }

        @Override
        public void invoke(Request request, Response response) throws IOException, ServletException {
            if (request.getRequestURI().endsWith("/draining")) {
                request.setAttribute("JK_LB_ACTIVATION", "DIS");
            }
            getNext().invoke(request, response);
        }
    }
}
