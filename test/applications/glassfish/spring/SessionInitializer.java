package application;

import klatch.spring.session.KlatchHttpSessionConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.PropertySource;
import org.springframework.session.web.context.AbstractHttpSessionApplicationInitializer;

public class SessionInitializer extends AbstractHttpSessionApplicationInitializer {
  public SessionInitializer() {
    super(SessionConfiguration.class);
  }

  @Configuration
  @PropertySource("classpath:klatch.properties") // klatch.nodes, klatch.application, spring.session.timeout
  @Import(KlatchHttpSessionConfiguration.class)
  static class SessionConfiguration {}
}
