package application;

import java.util.HashSet;
import java.util.Set;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebSession;

/** The Spring Boot application of webflux and webflux4. It keeps each tab's items in an attribute. */
@SpringBootApplication
@RestController
public class Tabs {
  public static void main(String[] args) {
    SpringApplication.run(Tabs.class, args);
  }

  @GetMapping("/readyz")
  void ready() {}

  @PostMapping("/tab")
  String add(String tab, String item, WebSession session) {
    Set<String> items = session.getAttributeOrDefault(tab, new HashSet<>());
    items.add(item);
    session.getAttributes().put(tab, items);
    return "items: " + items.size() + ";";
  }
}
