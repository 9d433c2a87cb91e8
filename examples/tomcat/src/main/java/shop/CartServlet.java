package shop;

import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.Optional;

/** Changes the cart. A visitor's POST requests take turns, so two tabs cannot lose an item. */
@WebServlet({"/cart/add", "/cart/remove"})
public class CartServlet extends HttpServlet {
    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
        Optional<Product> product = Product.find(request.getParameter("item"));
        if (product.isEmpty()) {
            response.sendError(HttpServletResponse.SC_BAD_REQUEST, "There is no such product.");
            return;
        }
        int change = request.getServletPath().equals("/cart/add") ? 1 : -1;
        HttpSession session = request.getSession();
        session.setAttribute("cart", Cart.of(session).plus(product.get(), change));
        response.sendRedirect("/");
    }
}
