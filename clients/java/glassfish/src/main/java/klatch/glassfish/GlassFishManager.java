package klatch.glassfish;

import com.sun.enterprise.web.WebModule;
import jakarta.servlet.ServletContext;
import java.io.IOException;
import java.io.InputStream;
import java.io.ObjectInputStream;
import java.lang.System.Logger.Level;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import klatch.manager.ContainerSession;
import klatch.manager.CredentialFilter;
import klatch.manager.SharedManager;
import klatch.manager.SharedSession;
import org.apache.catalina.Session;
import org.apache.catalina.authenticator.Constants;
import org.apache.catalina.deploy.ErrorPage;
import org.apache.catalina.deploy.LoginConfig;

/** Describes a GlassFish application to the code that all containers share. */
final class GlassFishManager extends SharedManager {
    private static final System.Logger LOG = System.getLogger("klatch.glassfish");
    private static final int ID_BYTES = 16;

    final WebModule module;
    volatile boolean running;

    private final Pattern storedNames;
    private final SecureRandom random = new SecureRandom();

    GlassFishManager(WebModule module, Pattern storedNames, Map<String, Session> sessions) {
        super("glassfish", sessions);
        this.module = module;
        this.storedNames = storedNames;
    }

    String contextRoot() {
        return contextPath().isEmpty() ? "/" : contextPath();
    }

    CredentialFilter credentials() {
        return new CredentialFilter(module.getSessionCookieName());
    }

    @Override
    protected ContainerSession wrap(SharedSession session) {
        return new KlatchSession(this, session);
    }

    @Override
    protected boolean isRunning() {
        return running;
    }

    @Override
    protected void log(Level level, String text, Throwable cause) {
        LOG.log(level, text, cause);
    }

    @Override
    protected ClassLoader classLoader() {
        return module.getClassLoader();
    }

    @Override
    protected String contextPath() {
        return module.getPath();
    }

    @Override
    protected String jmxName() {
        return "klatch:type=Klatch,host=" + module.getParent().getName() + ",context=" + contextRoot();
    }

    @Override
    protected String nameOf(String setting) {
        return "maxThreads".equals(setting) ? "max-thread-pool-size of GlassFish's HTTP thread pool" : setting;
    }

    @Override
    protected String randomId() {
        byte[] bytes = new byte[ID_BYTES];
        random.nextBytes(bytes);
        return HexFormat.of().withUpperCase().formatHex(bytes);
    }

    /** Returns null, because GlassFish adds its jvmRoute to the cookie, and not to the session's ID. */
    @Override
    protected String routeOfIds() {
        return null;
    }

    @Override
    protected Stream<Object> applicationListeners() {
        return Stream.<Object>concat(
                        module.getSessionListeners().stream(), module.getApplicationEventListeners().stream())
                .filter(listener -> !KlatchSession.closesWebSockets(listener));
    }

    @Override
    protected boolean hasContainerLogin() {
        LoginConfig login = module.getLoginConfig();
        return (login != null && login.getAuthMethod() != null && !"NONE".equals(login.getAuthMethod()))
                || !module.getWebBundleDescriptor().getRoles().isEmpty()
                || (module.getRealm() != null
                        && module.getRealm().isSecurityExtensionEnabled(module.getServletContext()));
    }

    @Override
    protected List<String> notesWithUser() {
        return List.of(Constants.FORM_PRINCIPAL_NOTE);
    }

    @Override
    protected boolean mayStore(String attribute) {
        return storedNames == null || storedNames.matcher(attribute).matches();
    }

    @Override
    protected String errorPageFor(int status) {
        ErrorPage page = module.findErrorPage(status);
        return page == null ? null : page.getLocation();
    }

    @Override
    protected ServletContext servletContext() {
        return module.getServletContext();
    }

    @Override
    protected String containerClasses() {
        return StoredForms.OWN_CLASSES;
    }

    @Override
    protected ObjectInputStream newInputStream(InputStream source, boolean internal) throws IOException {
        return new StoredForms.Input(
                source, classLoader(), module.getWebBundleDescriptor().getApplication());
    }

    @Override
    protected Object storedFormOf(Object object) throws IOException {
        return StoredForms.of(object, module.getWebBundleDescriptor().getApplication(), credentials());
    }
}
