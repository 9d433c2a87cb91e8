package shop;

import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import klatch.client.KlatchException;
import klatch.tomcat.UserSessions;

/** Ends this session, or all sessions of its user. */
@WebServlet({"/logout", "/logout-everywhere"})
public class LogoutServlet extends HttpServlet {
    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
        HttpSession session = request.getSession(false);
        boolean everywhere = request.getServletPath().equals("/logout-everywhere");
        try {
            if (everywhere && session != null && session.getAttribute("user") instanceof String user) {
                UserSessions.of(getServletContext()).endAll(user);
            } else if (session != null) {
                session.invalidate();
            }
            response.sendRedirect("/");
        } catch (KlatchException e) {
            log("Cannot log out: " + e.getMessage());
            response.sendError(e.getStatus()); // 503 in an outage
        }
    }
}
