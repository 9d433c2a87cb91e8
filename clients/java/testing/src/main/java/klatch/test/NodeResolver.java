package klatch.test;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** Passes the node to JUnit's constructors and methods. */
final class NodeResolver implements ParameterResolver {
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == KlatchNode.class;
    }

    @Override
    public KlatchNode resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return KlatchNode.shared();
    }
}
