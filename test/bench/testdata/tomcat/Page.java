import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.zip.GZIPInputStream;
import org.apache.catalina.Context;
import org.apache.catalina.Lifecycle;
import org.apache.catalina.LifecycleEvent;
import org.apache.catalina.LifecycleListener;

/**
 * Adds pages to a context of Tomcat that use the session as Faces does, without the cost of
 * rendering. faces-session.gz has the serialized views of test/applications/frameworks/mojarra,
 * after five visits to a view with a large result.
 */
public class Page extends HttpServlet implements LifecycleListener {
  @Override
  protected void doGet(HttpServletRequest request, HttpServletResponse response)
      throws IOException {
    if (request.getPathInfo().equals("/login")) {
      try (var views = new GZIPInputStream(Page.class.getResourceAsStream("faces-session.gz"))) {
        request.getSession().setAttribute("views", views.readAllBytes());
      }
      request.getSession().setAttribute("user", request.getParameter("user"));
    }
    HttpSession session = request.getSession(false);
    if (session == null || session.getAttribute("user") == null) {
      response.setStatus(HttpServletResponse.SC_UNAUTHORIZED);
      return;
    }
    if (request.getPathInfo().equals("/new-view")) {
      byte[] views = (byte[]) session.getAttribute("views");
      views[views.length - 1]++;
      session.setAttribute("views", views);
    }
    response.getWriter().print("Hello, " + session.getAttribute("user"));
  }

  @Override
  public void lifecycleEvent(LifecycleEvent event) {
    if (event.getType().equals(Lifecycle.BEFORE_START_EVENT)) {
      Context context = (Context) event.getLifecycle();
      context.addServletContainerInitializer(
          (classes, servlets) -> servlets.addServlet("page", this).addMapping("/page/*"), null);
    }
  }
}
