package application;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;

/** The application for Tomcat. Users log in to the container. */
public class ApplicationServlet extends HttpServlet {
  @Override
  protected void service(HttpServletRequest request, HttpServletResponse response)
      throws IOException, ServletException {
    switch (request.getServletPath().replaceFirst("^/remote/.*", "/remote")) {
      case "/readyz", "/style.css" -> {}
      case "/login" -> {
        request.getSession();
        request.login(request.getParameter("username"), request.getParameter("password"));
      }
      case "/logout" -> {
        request.logout();
        HttpSession session = request.getSession(false);
        if (session != null) {
          session.invalidate();
        }
      }
      case "/renew" -> {
        String user = request.getRemoteUser();
        new Exchange(request, response).renewSession();
        request.logout();
        request.login(user, "secret");
      }
      case "/remote", "/locked/remote" -> new Remote(request, response).serve();
      default -> new Exchange(request, response).serve();
    }
  }
}
