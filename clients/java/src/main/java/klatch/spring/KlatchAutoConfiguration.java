package klatch.spring;

import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.context.annotation.Import;

/**
 * Keeps the application's sessions in klatch if the property {@code klatch.nodes} is set, unless {@code klatch.enabled}
 * is false. Where that cannot work, the start fails with the reason.
 */
@AutoConfiguration
@ConditionalOnWebApplication
@ConditionalOnExpression(
        "T(klatch.spring.JarLocation).seesSpring(environment['klatch.nodes'] ?: environment['klatch.nodes[0]'])")
@Import(KlatchConfiguration.class)
public class KlatchAutoConfiguration {}
