package shop;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.annotation.WebFilter;
import jakarta.servlet.http.HttpFilter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;

/** Names the server in each response, and refuses forms from other sites (CSRF). */
@WebFilter("/*")
public class ShopFilter extends HttpFilter {
    private final String server = serverName();

    @Override
    protected void doFilter(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        request.setAttribute("server", server);
        response.setHeader("X-Served-By", server);
        response.setHeader("X-Frame-Options", "DENY");
        if (request.getMethod().equals("POST") && isCrossOrigin(request)) {
            response.sendError(HttpServletResponse.SC_FORBIDDEN);
            return;
        }
        chain.doFilter(request, response);
    }

    /** Browsers send Origin with every POST. Unlike a token in the form, this check needs no session. */
    private static boolean isCrossOrigin(HttpServletRequest request) {
        String origin = request.getHeader("Origin");
        return origin != null && !origin.endsWith("://" + request.getHeader("Host"));
    }

    private static String serverName() {
        String name = System.getenv("SHOP_SERVER");
        try {
            return name == null || name.isEmpty() ? InetAddress.getLocalHost().getHostName() : name;
        } catch (UnknownHostException e) {
            return "localhost";
        }
    }
}
