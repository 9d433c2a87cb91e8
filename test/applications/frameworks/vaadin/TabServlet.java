package application;

import com.vaadin.flow.component.UI;
import com.vaadin.flow.dom.Element;
import com.vaadin.flow.server.VaadinServlet;
import jakarta.servlet.annotation.WebServlet;
import java.io.Serializable;
import java.util.HashSet;
import java.util.Objects;
import java.util.concurrent.locks.LockSupport;

/** The test speaks Vaadin's protocol itself, so the application has no frontend bundle. */
@WebServlet(urlPatterns = "/vaadin/*", loadOnStartup = 1)
public class TabServlet extends VaadinServlet {
  @Override
  protected void servletInitialized() {
    getService().addUIInitListener(event -> build(event.getUI()));
  }

  private static void build(UI tab) {
    var items = new Items();
    var label = new Element("p");
    tab.getElement().appendChild(label);
    tab.getElement().addEventListener("add", event -> {
      var session = tab.getSession().getSession();
      String name = "label of " + tab.getUIId(); // an effect outside the VaadinSession
      if (!label.getText().equals(Objects.toString(session.getAttribute(name), ""))) {
        label.setText("saved without the attribute that the last click set");
        return;
      }
      items.add(event.getEventData().get("item").asString());
      label.setText(items.toString());
      session.setAttribute(name, label.getText());
    });
  }

  /** Notices if it is saved halfway through a click, which a crash at that moment would lose. */
  private static class Items implements Serializable {
    private final HashSet<String> items = new HashSet<>();
    private volatile boolean adding;
    private volatile boolean torn;

    void add(String item) {
      adding = true;
      LockSupport.parkNanos(20_000_000);
      items.add(item);
      adding = false;
    }

    private Object writeReplace() {
      torn |= adding;
      return this;
    }

    @Override
    public String toString() {
      return torn ? "saved halfway through a click" : "items: " + items.size() + ";";
    }
  }
}
