package shop;

import java.util.Arrays;
import java.util.Locale;
import java.util.Optional;

/** What the shop sells. */
public enum Product {
    ESPRESSO("Espresso", 2),
    FILTER("Filter coffee", 3),
    TEA("Green tea", 3),
    COCOA("Hot cocoa", 4),
    CROISSANT("Croissant", 2),
    CAKE("Cheesecake", 5);

    private final String name;
    private final int price;

    Product(String name, int price) {
        this.name = name;
        this.price = price;
    }

    static Optional<Product> find(String id) {
        return Arrays.stream(values())
                .filter(product -> product.getId().equals(id))
                .findAny();
    }

    public String getId() {
        return name().toLowerCase(Locale.ROOT);
    }

    public String getName() {
        return name;
    }

    /** Returns the price in euros. */
    public int getPrice() {
        return price;
    }
}
