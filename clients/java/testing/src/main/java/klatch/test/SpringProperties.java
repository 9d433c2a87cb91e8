package klatch.test;

import java.util.List;
import java.util.Map;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/**
 * Points the application context of a {@link KlatchTest} at the node. System properties would not do: they would reach
 * the other tests too, and Spring could reuse a context that it had created without them.
 */
final class SpringProperties implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        return TestContextAnnotationUtils.hasAnnotation(test, KlatchTest.class) ? new Customizer() : null;
    }

    /** All instances are equal, so tests with the annotation can share a context. */
    private record Customizer() implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            KlatchNode node = KlatchNode.shared();
            Map<String, Object> properties = Map.of("klatch.nodes", node.url(), "klatch.token", node.token());
            context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("klatchTest", properties));
        }
    }
}
