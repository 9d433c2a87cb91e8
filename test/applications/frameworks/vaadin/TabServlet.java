package application;

import com.vaadin.flow.component.UI;
import com.vaadin.flow.dom.Element;
import com.vaadin.flow.server.VaadinServlet;
import jakarta.servlet.annotation.WebServlet;
import java.util.HashSet;

/** The test speaks Vaadin's protocol itself, so the application has no frontend bundle. */
@WebServlet(urlPatterns = "/vaadin/*", loadOnStartup = 1)
public class TabServlet extends VaadinServlet {
  @Override
  protected void servletInitialized() {
    getService().addUIInitListener(event -> build(event.getUI()));
  }

  private static void build(UI tab) {
    var items = new HashSet<String>();
    var label = new Element("p");
    tab.getElement().appendChild(label);
    tab.getElement().addEventListener("add", event -> {
      items.add(event.getEventData().getString("item"));
      label.setText("items: " + items.size() + ";");
    });
  }
}
