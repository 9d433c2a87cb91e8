package klatch.glassfish;

import com.sun.enterprise.container.common.spi.util.IndirectlySerializable;
import com.sun.enterprise.container.common.spi.util.SerializableObjectFactory;
import com.sun.enterprise.deployment.Application;
import com.sun.enterprise.deployment.EjbDescriptor;
import com.sun.enterprise.deployment.EjbSessionDescriptor;
import java.io.IOException;
import java.io.InvalidObjectException;
import java.io.NotSerializableException;
import java.io.Serializable;
import java.lang.reflect.Field;

/**
 * The stored form of a reference to an enterprise bean. GlassFish's own form, the factory, has a number that each
 * deployment chooses anew, so it would work on one server only. This form adds the bean's name.
 */
record BeanReference(String bean, SerializableObjectFactory factory) implements Serializable {
    /** Throws NotSerializableException for a stateful bean, because no other server has its state. */
    static BeanReference of(IndirectlySerializable reference, Application application) throws IOException {
        SerializableObjectFactory factory = reference.getSerializableObjectFactory();
        try {
            long number = numberOf(factory).getLong(factory);
            EjbDescriptor bean = application.getEjbDescriptors().stream()
                    .filter(candidate -> candidate.getUniqueId() == number)
                    .findAny()
                    .orElseThrow(() -> new NotSerializableException("an enterprise bean of another application"));
            if (bean instanceof EjbSessionDescriptor session && session.isStateful()) {
                throw new NotSerializableException(
                        "the stateful bean " + bean.getName() + ", whose state stays in one server");
            }
            return new BeanReference(nameOf(bean), factory);
        } catch (ReflectiveOperationException e) {
            throw new IOException(
                    "klatch cannot store a " + reference.getClass().getName(), e);
        }
    }

    /** Returns a reference to this server's bean. */
    Object resolve(Application application) throws IOException {
        EjbDescriptor local = application.getEjbDescriptors().stream()
                .filter(candidate -> nameOf(candidate).equals(bean))
                .findAny()
                .orElseThrow(() -> new InvalidObjectException("the application has no enterprise bean " + bean));
        try {
            numberOf(factory).setLong(factory, local.getUniqueId());
        } catch (ReflectiveOperationException e) {
            throw new IOException("klatch cannot restore the enterprise bean " + bean, e);
        }
        return factory.createObject();
    }

    private static String nameOf(EjbDescriptor bean) {
        return bean.getEjbBundleDescriptor().getModuleDescriptor().getModuleName() + "/" + bean.getName();
    }

    @SuppressWarnings("PMD.AvoidAccessibilityAlteration") // see docs/contributing/private-details.md
    private static Field numberOf(SerializableObjectFactory factory) throws NoSuchFieldException {
        Field field = factory.getClass().getDeclaredField("containerId");
        field.setAccessible(true);
        return field;
    }
}
