package shop;

import jakarta.servlet.http.HttpSession;
import java.io.Serializable;
import java.util.EnumMap;
import java.util.List;

/** A visitor's cart. It is immutable, because one request may show it while another adds to it. */
public final class Cart implements Serializable {
    // Sessions outlive a deployment. Without a fixed value, a new method would make the stored carts unreadable.
    private static final long serialVersionUID = 1;

    private final EnumMap<Product, Integer> quantities = new EnumMap<>(Product.class);

    /** Returns the cart of a session, which may be null. */
    static Cart of(HttpSession session) {
        return session != null && session.getAttribute("cart") instanceof Cart cart ? cart : new Cart();
    }

    /** Returns a cart with more of a product, or with less if the change is negative. */
    Cart plus(Product product, int change) {
        var cart = new Cart();
        cart.quantities.putAll(quantities);
        if (cart.quantities.merge(product, change, Integer::sum) <= 0) {
            cart.quantities.remove(product);
        }
        return cart;
    }

    public List<Product> getProducts() {
        return List.copyOf(quantities.keySet());
    }

    public int quantity(Product product) {
        return quantities.getOrDefault(product, 0);
    }

    /** Returns the sum of the quantities. */
    public int getCount() {
        return getProducts().stream().mapToInt(this::quantity).sum();
    }

    /** Returns the price in euros. */
    public int getTotal() {
        return getProducts().stream()
                .mapToInt(product -> quantity(product) * product.getPrice())
                .sum();
    }
}
