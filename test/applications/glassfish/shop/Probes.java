package application;

import jakarta.enterprise.inject.Instance;
import jakarta.inject.Inject;
import jakarta.servlet.AsyncContext;
import jakarta.servlet.ServletException;
import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.Serial;
import javax.sql.DataSource;
import klatch.glassfish.UserSessions;

/**
 * Uses the session in the ways that depend on how GlassFish runs a request. Each path below /do is one of them,
 * and the query is its argument.
 */
@WebServlet(urlPatterns = {"/do/*", "/members/do/*"}, asyncSupported = true)
public class Probes extends HttpServlet {
  @Serial private static final long serialVersionUID = 1;
  /** More than a response's buffer. */
  private static final int LARGE = 100_000;

  @Inject private Cart cart;
  @Inject private Instance<Wizard> wizards;
  @Inject private Instance<Database> databases;

  @Override
  protected void service(HttpServletRequest request, HttpServletResponse response)
      throws IOException, ServletException {
    HttpSession session = request.getSession();
    String value = request.getQueryString();
    switch (request.getPathInfo()) {
      case "/get" -> response.getWriter().print(session.getAttribute("x"));
      case "/echo" -> {
        response.getWriter().print(request.getMethod() + " " + request.getRemoteUser() + " ");
        request.getReader().transferTo(response.getWriter());
      }
      case "/server" -> response.getWriter().print(System.getenv("NAME"));
      case "/cookies" -> response.getWriter().print(request.getHeader("Cookie"));
      case "/add" -> {
        cart.add();
        response.getWriter().print(cart.getCount());
      }
      case "/async" -> {
        AsyncContext async = request.startAsync();
        async.start(() -> {
          session.setAttribute("x", value);
          async.complete();
        });
      }
      case "/close" -> {
        response.getOutputStream().write(new byte[LARGE]);
        session.setAttribute("x", value);
        response.getOutputStream().close();
        Exchange.pass(value);
      }
      case "/unserializable" -> {
        session.setAttribute("x", new Object());
        write(response, value);
      }
      case "/stateful" -> session.setAttribute("x", wizards.get());
      case "/keepPool" -> session.setAttribute("pool", databases.get().pool());
      case "/pool" -> response.getWriter().print(session.getAttribute("pool") instanceof DataSource);
      case "/restart" -> {
        request.changeSessionId();
        session.invalidate();
        request.getSession().setAttribute("x", value);
      }
      case "/timeout" -> session.setMaxInactiveInterval(Integer.parseInt(value));
      case "/logout" -> request.logout();
      case "/devices" ->
          response.getWriter().print(UserSessions.of(getServletContext()).list(value).size());
      case "/revoke" -> UserSessions.of(getServletContext()).endAll(value);
      case "/events" -> {
        request.startAsync().setTimeout(0);
        response.setContentType("text/event-stream");
        response.flushBuffer();
      }
      default -> response.sendError(HttpServletResponse.SC_NOT_FOUND);
    }
  }

  /** Begins the response in the named way. */
  private static void write(HttpServletResponse response, String how) throws IOException {
    switch (how) {
      case "bytes" -> response.getOutputStream().write(new byte[LARGE]);
      case "text" -> response.getWriter().print("x".repeat(LARGE));
      case "flush" -> response.flushBuffer();
      case "close" -> response.getWriter().append("done").close();
      default -> response.sendRedirect("/");
    }
  }
}
