package klatch.tomcat;

import jakarta.servlet.ServletContext;
import java.io.IOException;
import java.io.InputStream;
import java.io.ObjectInputStream;
import java.lang.System.Logger.Level;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import klatch.manager.ContainerSession;
import klatch.manager.SharedManager;
import klatch.manager.SharedSession;
import org.apache.catalina.Context;
import org.apache.catalina.Session;
import org.apache.catalina.util.ContextName;
import org.apache.catalina.util.CustomObjectInputStream;
import org.apache.juli.logging.Log;
import org.apache.tomcat.util.descriptor.web.ErrorPage;
import org.apache.tomcat.util.descriptor.web.LoginConfig;

/** Describes a Tomcat application to the code that all containers share. */
final class TomcatManager extends SharedManager {
    /** The classes of the principal, and of the HTTP request that a FORM login has interrupted. */
    private static final String OWN_CLASSES = "org.apache.catalina.realm.GenericPrincipal;"
            + "org.apache.catalina.realm.GenericPrincipal$*;org.apache.catalina.connector.CoyotePrincipal;"
            + "org.apache.catalina.authenticator.SavedRequest;jakarta.servlet.http.Cookie;"
            + "org.apache.tomcat.util.buf.AbstractChunk;org.apache.tomcat.util.buf.ByteChunk";

    private final KlatchManager manager;

    TomcatManager(KlatchManager manager, String framework, Map<String, Session> sessions) {
        super(framework, sessions);
        this.manager = manager;
    }

    private Context context() {
        return manager.getContext();
    }

    @Override
    protected ContainerSession wrap(SharedSession session) {
        return new KlatchSession(manager, session);
    }

    @Override
    protected boolean isRunning() {
        return manager.getState().isAvailable();
    }

    @Override
    protected void log(Level level, String text, Throwable cause) {
        Log logger = context().getLogger();
        switch (level) {
            case ERROR -> logger.error(text, cause);
            case WARNING -> logger.warn(text, cause);
            case INFO -> logger.info(text, cause);
            default -> logger.debug(text, cause);
        }
    }

    @Override
    protected ClassLoader classLoader() {
        return context().getLoader().getClassLoader();
    }

    @Override
    protected String contextPath() {
        return context().getPath();
    }

    @Override
    protected String jmxName() {
        String path = new ContextName(context().getName(), false).getDisplayName();
        return context().getDomain() + ":type=Klatch,host="
                + context().getParent().getName() + ",context=" + path;
    }

    @Override
    protected String nameOf(String setting) {
        if ("maxThreads".equals(setting)) {
            return "Tomcat's maxThreads";
        }
        return "tomcat".equals(framework)
                ? setting
                : "klatch." + setting.replaceAll("[A-Z]", "-$0").toLowerCase(Locale.ROOT);
    }

    @Override
    protected String randomId() {
        return manager.randomId();
    }

    @Override
    protected String routeOfIds() {
        return manager.getJvmRoute();
    }

    @Override
    protected Stream<Object> applicationListeners() {
        return WebSockets.listenersOf(context()).filter(listener -> !WebSockets.isCloser(listener));
    }

    @Override
    protected boolean hasContainerLogin() {
        LoginConfig login = context().getLoginConfig();
        String method = login == null ? null : login.getAuthMethod();
        return (method != null && !"NONE".equals(method)) || context().findSecurityRoles().length > 0;
    }

    @Override
    protected boolean mayStore(String attribute) {
        return manager.willAttributeDistribute(attribute, null);
    }

    @Override
    protected String errorPageFor(int status) {
        ErrorPage page = context().findErrorPage(status);
        return page == null ? null : page.getLocation();
    }

    @Override
    protected ServletContext servletContext() {
        return context().getServletContext();
    }

    @Override
    protected String containerClasses() {
        return OWN_CLASSES;
    }

    @Override
    protected ObjectInputStream newInputStream(InputStream source, boolean internal) throws IOException {
        Pattern allowed = internal ? null : manager.allowedClasses();
        return new CustomObjectInputStream(source, classLoader(), context().getLogger(), allowed, false);
    }

    @Override
    protected Object storedFormOf(Object object) {
        return object;
    }
}
