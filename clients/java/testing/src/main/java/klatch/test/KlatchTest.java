package klatch.test;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Gives a test class a real klatch node. A Spring test gets the properties {@code klatch.nodes} and
 * {@code klatch.token}, in place of the application's. Any test can declare a parameter of the type {@link KlatchNode}.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@ExtendWith(NodeResolver.class)
public @interface KlatchTest {}
