package application;

import java.io.IOException;
import java.util.HashSet;
import java.util.Set;
import javax.servlet.annotation.WebServlet;
import javax.servlet.http.HttpServlet;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import org.apache.shiro.SecurityUtils;
import org.apache.shiro.session.Session;

/** Keeps each tab's items in an attribute of Shiro's session. */
@WebServlet("/tab")
public class TabServlet extends HttpServlet {
  @Override
  @SuppressWarnings("unchecked")
  protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
    Session session = SecurityUtils.getSubject().getSession();
    String tab = request.getParameter("tab");
    if (session.getAttribute(tab) == null) {
      session.setAttribute(tab, new HashSet<String>());
    }
    var items = (Set<String>) session.getAttribute(tab);
    items.add(request.getParameter("item"));
    response.getWriter().print("items: " + items.size() + ";");
  }
}
