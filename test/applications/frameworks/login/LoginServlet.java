package application;

import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.Serializable;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** A hand-made login. With the context parameter "staticMap", it looks its users up in this JVM. */
@WebServlet("/login")
public class LoginServlet extends HttpServlet {
  private static final Map<String, Credential> ONLINE = new ConcurrentHashMap<>();

  static class Credential implements Serializable {
    String account;
  }

  @Override
  protected void doPost(HttpServletRequest request, HttpServletResponse response) {
    var credential = new Credential();
    credential.account = request.getParameter("username");
    request.getSession().setAttribute("credential", credential);
    ONLINE.put(request.getSession().getId(), credential);
  }

  @Override
  protected void doGet(HttpServletRequest request, HttpServletResponse response) throws IOException {
    HttpSession session = request.getSession();
    boolean staticMap = getServletContext().getInitParameter("staticMap") != null;
    var credential = staticMap ? ONLINE.get(session.getId()) : (Credential) session.getAttribute("credential");
    response.getWriter().print(credential == null ? "nobody" : credential.account);
  }
}
