package shop;

import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;

/** Logs in anyone with any name. A real shop must check a password here. */
@WebServlet("/login")
public class LoginServlet extends HttpServlet {
    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
        String user = request.getParameter("user");
        if (user == null || user.isBlank() || user.length() > 64) {
            response.sendError(HttpServletResponse.SC_BAD_REQUEST, "A name has 1 to 64 characters.");
            return;
        }
        HttpSession session = request.getSession();
        request.changeSessionId(); // or whoever knows the earlier cookie would be logged in too
        session.setAttribute("user", user.strip());
        response.sendRedirect("/");
    }
}
