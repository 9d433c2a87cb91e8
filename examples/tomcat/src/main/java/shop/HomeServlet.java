package shop;

import jakarta.servlet.ServletException;
import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.List;
import klatch.client.KlatchException;
import klatch.tomcat.UserSession;
import klatch.tomcat.UserSessions;

/** Shows the products, the cart and the user's devices. */
@WebServlet("")
public class HomeServlet extends HttpServlet {
    private static final DateTimeFormatter TIME_FORMAT =
            DateTimeFormatter.ofPattern("HH:mm").withZone(ZoneOffset.UTC);

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response)
            throws IOException, ServletException {
        HttpSession session = request.getSession(false); // a visitor who only looks needs no session
        if (session != null && session.getAttribute("user") instanceof String user) {
            request.setAttribute("user", user);
            try {
                List<UserSession> devices = UserSessions.of(getServletContext()).list(user);
                request.setAttribute("devices", devices);
            } catch (KlatchException e) {
                log("Showing the page without devices: " + e.getMessage());
            }
        }
        request.setAttribute("products", Product.values());
        request.setAttribute("cart", Cart.of(session));
        request.setAttribute("timeFormat", TIME_FORMAT);
        response.setHeader("Cache-Control", "no-store");
        getServletContext().getNamedDispatcher("page").forward(request, response);
    }
}
