package klatch.glassfish;

import com.sun.appserv.connectors.internal.spi.ConnectionManager;
import java.io.IOException;
import java.io.Serializable;
import java.lang.reflect.Field;
import javax.naming.InitialContext;
import javax.naming.NamingException;
import javax.sql.DataSource;

/**
 * The stored form of a connection pool of GlassFish: its JNDI name. The pool's own form has the database's password,
 * and cannot be read by a server that has not used the pool yet.
 */
record DataSourceReference(String name) implements Serializable {
    static boolean isPool(DataSource source) {
        return source.getClass().getName().startsWith("com.sun.gjc.spi.");
    }

    @SuppressWarnings("PMD.AvoidAccessibilityAlteration") // see docs/contributing/private-details.md
    static DataSourceReference of(DataSource pool) throws IOException {
        try {
            Field field = pool.getClass().getSuperclass().getDeclaredField("connectionManager");
            field.setAccessible(true);
            return new DataSourceReference(
                    ((ConnectionManager) field.get(pool)).getJndiName().toString());
        } catch (ReflectiveOperationException e) {
            throw new IOException("klatch cannot store a " + pool.getClass().getName(), e);
        }
    }

    /** Returns this server's pool. */
    Object resolve() throws IOException {
        try {
            return InitialContext.doLookup(name);
        } catch (NamingException e) {
            throw new IOException("klatch cannot restore the data source " + name, e);
        }
    }
}
