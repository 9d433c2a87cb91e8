package klatch.glassfish;

import com.sun.enterprise.deployment.WebBundleDescriptor;
import java.util.Locale;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import klatch.manager.ManagerSettings;
import klatch.manager.SharedManager;
import org.glassfish.web.deployment.runtime.SessionConfig;
import org.glassfish.web.deployment.runtime.SessionManager;
import org.glassfish.web.deployment.runtime.SessionProperties;
import org.glassfish.web.deployment.runtime.SunWebAppImpl;
import org.glassfish.web.deployment.runtime.WebProperty;

/** The element session-manager in an application's glassfish-web.xml. */
final class Descriptor {
    /** The names that GlassFish reads from session-properties. */
    private static final Set<String> SESSION_PROPERTIES =
            Set.of("timeoutseconds", "enablecookies", "enableurlrewriting", "idlengthbytes");

    final ManagerSettings settings = new ManagerSettings();
    /** The property "application", or null. */
    String application;
    /** The property "sessionAttributeNameFilter", or null. */
    Pattern storedNames;

    /** Reads the element, and throws IllegalArgumentException for an unknown or invalid property. */
    Descriptor(WebBundleDescriptor module) {
        SessionManager element = elementOf(module).orElseThrow();
        ManagerSettings.require(
                element.getStoreProperties() == null
                        || element.getStoreProperties().sizeWebProperty() == 0,
                "<store-properties> has no effect. klatch's properties belong in <manager-properties>");
        SessionProperties misplaced =
                ((SunWebAppImpl) module.getSunDescriptor()).getSessionConfig().getSessionProperties();
        if (misplaced != null) {
            for (WebProperty property : misplaced.getWebProperty()) {
                String name = String.valueOf(property.getAttributeValue(WebProperty.NAME));
                ManagerSettings.require(
                        SESSION_PROPERTIES.contains(name.toLowerCase(Locale.ROOT)),
                        "unknown property in <session-properties>: " + name
                                + ". klatch's properties belong in <manager-properties>");
            }
        }
        if (element.getManagerProperties() != null) {
            for (WebProperty property : element.getManagerProperties().getWebProperty()) {
                set(property.getAttributeValue(WebProperty.NAME), property.getAttributeValue(WebProperty.VALUE));
            }
        }
    }

    static boolean selectsKlatch(WebBundleDescriptor module) {
        return elementOf(module)
                .map(element -> element.getAttributeValue(SessionManager.PERSISTENCE_TYPE))
                .filter(type -> "klatch".equalsIgnoreCase(type.strip()))
                .isPresent();
    }

    private static Optional<SessionManager> elementOf(WebBundleDescriptor module) {
        return Optional.ofNullable(module)
                .map(bundle -> (SunWebAppImpl) bundle.getSunDescriptor())
                .map(SunWebAppImpl::getSessionConfig)
                .map(SessionConfig::getSessionManager);
    }

    /** Like GlassFish, it ignores the case of the name. */
    private void set(String name, String value) {
        ManagerSettings.require(
                !String.valueOf(value).contains("${"),
                name + " has a ${placeholder}, which GlassFish does not replace");
        switch (String.valueOf(name).toLowerCase(Locale.ROOT)) {
            case "nodes" -> settings.client.nodes = value;
            case "token" -> settings.client.token = value;
            case "ca" -> settings.client.ca = value;
            case "discovery" -> settings.client.discovery = value;
            case "timeout" -> settings.client.timeoutSeconds = number(name, value);
            case "lockpaths" -> settings.lockPaths = value;
            case "nolockpaths" -> settings.noLockPaths = value;
            case "requesturiignorepattern" -> settings.requestUriIgnorePattern = value;
            case "userattribute" -> settings.userAttribute = value;
            case "serialfilter" -> settings.serialFilter = value;
            case "onunreadable" -> settings.onUnreadable = value;
            case "cachesize" -> settings.cacheSize = number(name, value);
            case "application" -> application = ManagerSettings.stripToNull(value);
            case "sessionattributenamefilter" -> storedNames = SharedManager.compile(name, value);
            default ->
                throw new IllegalArgumentException("unknown property in <manager-properties>: " + name
                        + ". If it is for GlassFish's own manager, remove it");
        }
    }

    private static int number(String name, String value) {
        try {
            return Integer.parseInt(String.valueOf(value).strip());
        } catch (NumberFormatException e) {
            throw new IllegalArgumentException(name + " must be a whole number, not \"" + value + "\"", e);
        }
    }
}
