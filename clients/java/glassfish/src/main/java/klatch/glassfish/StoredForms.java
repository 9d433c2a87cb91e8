package klatch.glassfish;

import com.sun.enterprise.container.common.spi.util.IndirectlySerializable;
import com.sun.enterprise.deployment.Application;
import com.sun.enterprise.security.ee.web.integration.WebPrincipal;
import jakarta.resource.spi.ManagedConnectionFactory;
import jakarta.servlet.http.Cookie;
import java.io.IOException;
import java.io.InputStream;
import java.io.NotSerializableException;
import java.io.ObjectInputStream;
import java.io.ObjectStreamClass;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import javax.sql.DataSource;
import klatch.manager.CredentialFilter;
import org.glassfish.security.common.UserNameAndPassword;
import org.glassfish.soteria.servlet.RequestData;

/** Replaces those of GlassFish's objects that cannot be serialized as they are, or must not be. */
final class StoredForms {
    /** The classes of a login, and of the HTTP request that a FORM login has interrupted. */
    static final String OWN_CLASSES = "com.sun.enterprise.security.**;org.glassfish.security.common.*;"
            + "org.glassfish.epicyro.config.helper.Caller;jakarta.security.enterprise.CallerPrincipal;"
            + "javax.security.auth.**;klatch.glassfish.InterruptedRequest;jakarta.servlet.http.Cookie";

    private StoredForms() {}

    /**
     * Returns what to serialize in place of an object. GlassFish's principals have the user's password, which must not
     * reach the store.
     */
    static Object of(Object object, Application application, CredentialFilter credentials) throws IOException {
        return switch (object) {
            case WebPrincipal user
            when user.getPassword() != null ->
                new WebPrincipal(user.getName(), (char[]) null, user.getSecurityContext());
            case UserNameAndPassword user when user.getPassword() != null -> new UserNameAndPassword(user.getName());
            case IndirectlySerializable reference -> BeanReference.of(reference, application);
            case DataSource pool when DataSourceReference.isPool(pool) -> DataSourceReference.of(pool);
            case ManagedConnectionFactory factory ->
                throw new NotSerializableException(
                        "a connection factory of " + factory.getClass().getName()
                                + ", which has credentials. Inject it into an @ApplicationScoped bean instead");
            case RequestData saved -> withoutCredentials(saved, credentials);
            default -> object;
        };
    }

    /** Copies the request that Jakarta Security has saved. */
    @SuppressWarnings("PMD.AvoidAccessibilityAlteration") // see docs/contributing/private-details.md
    private static RequestData withoutCredentials(RequestData saved, CredentialFilter filter) throws IOException {
        var copy = new RequestData();
        try {
            for (Field field : RequestData.class.getDeclaredFields()) {
                if (!Modifier.isStatic(field.getModifiers())) {
                    field.setAccessible(true);
                    Object value = field.get(saved);
                    if (value instanceof Cookie[] cookies) {
                        value = filter.removeFrom(Arrays.asList(cookies)).toArray(Cookie[]::new);
                    } else if (value != null && "headers".equals(field.getName())) {
                        value = filter.removeFrom(saved.getHeaders());
                    }
                    field.set(copy, value);
                }
            }
        } catch (ReflectiveOperationException e) {
            throw new IOException("klatch cannot store the request that a login has interrupted", e);
        }
        return copy;
    }

    /** Finds the application's classes, and restores the references to enterprise beans and data sources. */
    static final class Input extends ObjectInputStream {
        private final ClassLoader loader;
        private final Application application;

        Input(InputStream source, ClassLoader loader, Application application) throws IOException {
            super(source);
            this.loader = loader;
            this.application = application;
            enableResolveObject(true);
        }

        @Override
        protected Class<?> resolveClass(ObjectStreamClass type) throws IOException, ClassNotFoundException {
            try {
                return Class.forName(type.getName(), false, loader);
            } catch (ClassNotFoundException e) {
                return super.resolveClass(type); // a primitive type
            }
        }

        @Override
        @SuppressWarnings("deprecation") // a stream needs the class, and no instance
        protected Class<?> resolveProxyClass(String[] names) throws ClassNotFoundException {
            var interfaces = new Class<?>[names.length];
            for (int i = 0; i < names.length; i++) {
                interfaces[i] = Class.forName(names[i], false, loader);
            }
            return Proxy.getProxyClass(loader, interfaces);
        }

        @Override
        protected Object resolveObject(Object object) throws IOException {
            return switch (object) {
                case BeanReference reference -> reference.resolve(application);
                case DataSourceReference reference -> reference.resolve();
                default -> object;
            };
        }
    }
}
